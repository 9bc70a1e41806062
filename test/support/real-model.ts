/** Provides the weights of distilbert/distilgpt2 to full runs. They have 350 MB, and are downloaded once. */
import { createReadStream } from 'node:fs';
import { stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isFullRun } from '../../tools/long-share.ts';
import { installOnce } from '../api/s3/stock-clients/support/install.ts';
import { digestOf } from './dev-fleet.ts';

const name = 'model.safetensors';
const url = `https://huggingface.co/distilbert/distilgpt2/resolve/main/${name}`;

/** The result is for `describeClient`. It has the file's `path`, its size in `bytes`, and its SHA-256 as `digest`. */
export async function realModel() {
  if (!isFullRun) return { missing: 'only in a full run', cannotHave: true } as const;
  const model = await installOnce('distilgpt2-weights', url, async (folder) => {
    const response = await fetch(url);
    if (!response.ok || response.body === null) throw new Error(`${url} answered with status ${response.status}`);
    await writeFile(join(folder, name), response.body);
  });
  if ('missing' in model) return model;
  const path = join(model.folder, name);
  return { ...model, path, bytes: (await stat(path)).size, digest: await digestOf(createReadStream(path)) };
}
