/** Provides the weights of distilbert/distilgpt2. They have 350 MB, and are downloaded once. */
import { createReadStream } from 'node:fs';
import { stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { installOnce } from '../api/s3/stock-clients/support/install.ts';
import { digestOf } from './dev-fleet.ts';

const name = 'model.safetensors';
const url = `https://huggingface.co/distilbert/distilgpt2/resolve/main/${name}`;

function download() {
  return installOnce('distilgpt2-weights', url, async (folder) => {
    const response = await fetch(url);
    if (!response.ok || response.body === null) throw new Error(`${url} answered with status ${response.status}`);
    await writeFile(join(folder, name), response.body);
  });
}

async function beginningOfModel(maxBytes: number) {
  const whole = await download();
  if ('missing' in whole) return whole;
  const path = join(whole.folder, name);
  if ((await stat(path)).size <= maxBytes) return whole;
  return await installOnce(`distilgpt2-first-${maxBytes}`, url, (folder) =>
    writeFile(join(folder, name), createReadStream(path, { end: maxBytes - 1 })),
  );
}

/**
 * The result is for `describeClient`. It has the file's `path`, its size in `bytes`, and its SHA-256 as `digest`.
 * The file is cut off after `maxBytes`, which suits tests that only transfer it.
 */
export async function realModel(maxBytes = Infinity) {
  const model = await beginningOfModel(maxBytes);
  if ('missing' in model) return model;
  const path = join(model.folder, name);
  return { ...model, path, bytes: (await stat(path)).size, digest: await digestOf(createReadStream(path)) };
}
