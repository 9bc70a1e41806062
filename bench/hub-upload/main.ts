/**
 * Uploads a folder of small files with the real `hf upload`, and measures the time and what the bucket then holds:
 * `npm run bench -- hub-upload [--files N,...] [--json] [--dir PATH]`.
 *
 * Each size gets a new store. After the upload, it commits single files, and asks `copyset hub path` for the prefix.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtempDisposable } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { pythonTool } from '../../test/api/s3/stock-clients/python-tool.ts';
import { lines } from '../../test/features/hub/uploader.ts';
import { commonOptions, optionsOrExit, wholeNumber } from '../command-line.ts';
import { each, oneCopy, Store } from '../features/store.ts';

const singleCommits = 50;

function readOptions(args: readonly string[]) {
  const { values } = parseArgs({
    args: [...args],
    options: { files: { type: 'string', default: '2000,20000' }, json: commonOptions.json, dir: commonOptions.dir },
  });
  return { ...values, sizes: values.files.split(',').map((size) => wholeNumber('--files', Number(size))) };
}

async function contentsOf(store: Store) {
  const objects = (await store.copyset('ls -r s3://hub --json'))
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as { key: string; bytes: number });
  const documents = objects.filter(({ key }) => key.includes('/.hub/'));
  const commits = documents.filter(({ key }) => key.includes('/.hub/commits/')).length;
  return { objects: objects.length, commits, documentBytes: documents.reduce((sum, { bytes }) => sum + bytes, 0) };
}

/** The CPU time is that of the server. The other figures say what the work has added to the bucket. */
async function measure(store: Store, work: () => Promise<unknown>) {
  const before = await contentsOf(store);
  const [cpuBefore, startMs] = [await store.cpuSeconds(), performance.now()];
  await work();
  const [seconds, cpuSeconds] = [(performance.now() - startMs) / 1000, (await store.cpuSeconds()) - cpuBefore];
  const after = await contentsOf(store);
  const added = (name: keyof typeof after) => after[name] - before[name];
  return {
    seconds,
    cpuSeconds,
    objects: added('objects'),
    commits: added('commits'),
    documentBytes: added('documentBytes'),
  };
}

const { sizes, json, dir } = optionsOrExit(readOptions);
const tool = await pythonTool('huggingface_hub');
if ('missing' in tool) throw new Error(tool.missing);
const hf = join(tool.python, '../hf');
const quiet = { HF_HUB_DISABLE_TELEMETRY: '1', HF_HUB_DISABLE_UPDATE_CHECK: '1' };
for (const files of sizes) {
  await using folder = await mkdtempDisposable(join(dir, 'copyset-hub-upload-'));
  await using store = await Store.start(folder.path, oneCopy);
  await store.client.createBucket('hub');
  await each(files, (name) => store.write(`upload/${name}.txt`, randomBytes(512).toString('hex')));
  const steps = {
    'hf upload': () => store.run(hf, ['upload', 'team/model', 'upload', '.'], quiet),
    [`${singleCommits} commits of one file`]: async () => {
      for (let at = 0; at < singleCommits; at++)
        assert.equal((await store.hub.commit([lines.file(`more/${at}`, 'x')])).status, 200);
    },
    'hub path': () => store.copyset('hub path team/model'),
  };
  for (const [step, work] of Object.entries(steps)) {
    const result = await measure(store, work);
    const time = `${result.seconds.toFixed(1)} s (${result.cpuSeconds.toFixed(1)} s of CPU time)`;
    const added = `${result.commits} commits, ${result.objects} objects, ${result.documentBytes} bytes of documents`;
    console.log(json ? JSON.stringify({ files, step, ...result }) : `${files} files, ${step}: ${time}, ${added}`);
  }
}
