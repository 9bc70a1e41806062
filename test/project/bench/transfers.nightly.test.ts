/** The benchmark of checkpoints runs, and counts only correct transfers. */
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { bucket } from '../../../bench/load/endpoint.ts';
import { clientFor } from '../../../bench/targets/bucket.ts';
import { startCopyset } from '../../../bench/targets/copyset.ts';
import { load, save } from '../../../bench/transfers/client.ts';
import type { Result } from '../../../bench/transfers/report.ts';
import { MiB } from '../../../src/base/units.ts';
import { root } from '../../../tools/process.ts';
import { run } from '../../api/s3/stock-clients/python-tool.ts';

async function newFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-bench-test-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  return folder;
}

test.skipIf(process.platform !== 'linux')('a quick run measures its rows, and deletes its files', async () => {
  const folder = await newFolder();
  const args = ['--quick', '--json', '--no-wait', '--no-minio', '--only', 'up-cli,put-1mib', '--dir', folder];
  const { code, out, err } = await run(process.execPath, [`${root}bench/transfers/main.ts`, ...args]);
  expect(code, err).toBe(0);
  const samples = (JSON.parse(out) as { results: Result[] }).results.flatMap((result) => result.samples.Copyset ?? []);
  expect(samples.map(({ amount }) => amount)).toEqual([64 * MiB, 64 * MiB]);
  for (const { mainSeconds, cpuSeconds } of samples) {
    expect(mainSeconds).toBeGreaterThan(0);
    expect(mainSeconds).toBeLessThan(cpuSeconds);
  }
  expect(await readdir(folder)).toEqual([]);
});

test('a download fails if it returns the bytes of another object', async () => {
  const server = await startCopyset(await newFolder(), { copies: 1 });
  onTestFinished(() => server.stop());
  const checkpoint = { name: 'step', parts: 1, partBytes: 8 * MiB };
  await save([server.endpoint], checkpoint);
  expect(await load([server.endpoint], checkpoint)).toBe(64 * MiB);
  using client = clientFor(server.endpoint);
  await client.copy(bucket, 'step/shard-0', 'step/shard-1');
  await expect(load([server.endpoint], checkpoint)).rejects.toThrow('shard-1 has returned wrong data');
});
