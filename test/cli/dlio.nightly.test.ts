/** Installs and runs DLIO with the commands of docs/operating/measure.md. */
import { mkdtempDisposable, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { awsEnvironment, installUv } from '../api/s3/stock-clients/python-tool.ts';
import { output } from '../api/s3/stock-clients/support/presence.ts';
import { startDev } from '../support/dev-process.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const uv = await installUv();

// The commands download several large Python packages.
test('DLIO trains on a data set in the store', { timeout: 900_000 }, async ({ skip }) => {
  if ('missing' in uv) return skip(uv.missing);
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-dlio-'));
  await using store = await startDev(join(folder.path, 'store'));
  const page = await readFile(join(root, 'docs/operating/measure.md'), 'utf8');
  const script = [
    `copyset() { '${process.execPath}' '${root}bin/copyset.mjs' "$@"; }`,
    `cd '${folder.path}'`,
    'copyset mb s3://scratch',
    ...page.matchAll(/^```sh\n(.*?)^```$/gms).map(([, block]) => block),
  ];
  const paths = { HOME: process.env.HOME, PATH: `${dirname(uv.path)}:${process.env.PATH}` };
  const environment = { ...process.env, ...awsEnvironment(store.ready), ...paths };
  const printed = await output('bash', ['-ec', script.join('\n')], environment);
  const summary = JSON.parse(await readFile(join(folder.path, 'results/summary.json'), 'utf8'));
  expect(summary).toMatchObject({ epochs: 2, num_files_train: 4 });
  expect(summary.metric.train_throughput_mean_samples_per_second).toBeGreaterThan(0);
  expect(JSON.parse(printed.trim().split('\n').at(-1) ?? '').deleted).toBeGreaterThanOrEqual(4);
});
