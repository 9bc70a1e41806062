/** A server with data threads behaves like one without, for clients and operators. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';

process.env.COPYSET_THREADS = '2';
await import('../../api/s3/stock-clients/aws-sdk.test.ts');

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-threads-'));
});

afterEach(async () => {
  await rm(folder, { recursive: true, force: true });
});

test('the status shows the number of threads, and metrics and audit log include all of them', async () => {
  await using dev = await startDev(folder);
  using client = new S3Client(dev.ready);
  await client.createBucket('bucket');
  const keys = Array.from({ length: 20 }, (_, at) => `key${at}`);
  await Promise.all(keys.map((key) => client.put('bucket', key, seededRandom(1).bytes(100_000))));
  expect((await dev.status()).front).toMatchObject({ threads: { serving: 2, wanted: 2 } });
  expect((await runHere('status', '--dir', folder)).out).toMatch(/"threads":\{"serving":2,"wanted":2\}/);
  expect((await fetch(`${dev.ready.endpoint}/bucket/key0`)).status).toBe(403);
  const metrics = async () => (await fetch(new URL('/metrics', dev.ready.metrics))).text();
  await expect
    .poll(metrics)
    .toMatch(/copyset_s3_requests_total\{(op="PutObject",code="200"|code="200",op="PutObject")\} 20/);
  expect(await metrics()).toContain('\ncopyset_filled_bytes_total{thread="data"} 2000000\n');
  expect(await metrics()).toContain('\ncopyset_data_thread_failures_total 0\n');
  await expect.poll(() => dev.err).toContain('"kind":"audit"');
});

test('the server stops cleanly, and its data can be served without threads', async () => {
  const content = seededRandom(1).bytes(20 * 2 ** 20);
  await using dev = await startDev(folder);
  using client = new S3Client(dev.ready);
  await client.createBucket('bucket');
  const written = client.put('bucket', 'key', content);
  await expect.poll(async () => (await dev.status()).volumes.some(({ usedBytes }) => usedBytes > 0)).toBe(true);
  const [code] = await Promise.all([dev.end(), written]);
  expect([code, dev.err.replaceAll(/^.*"kind":"audit".*\n/gm, '')]).toEqual([0, '']);
  await using again = await startDev(folder, '--threads', '0');
  using reader = new S3Client(again.ready);
  expect((await reader.get('bucket', 'key'))?.body.equals(content)).toBe(true);
});
