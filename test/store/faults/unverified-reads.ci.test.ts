/**
 * Verified data that is still in the page cache is sent without another check. The bytes must be the same as on every
 * other path, and the option must turn it off.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { parseExposition } from '../../../planner/exposition.ts';
import { libc } from '../../../src/base/os/libc.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';

const content = Buffer.from(seededRandom(5).bytes(5 * 2 ** 20 + 777));
let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-unverified-'));
});
afterEach(() => rm(folder, { recursive: true, force: true }));

async function lentBytes({ ready }: DevProcess): Promise<number> {
  const text = await (await fetch(new URL('/metrics', ready.metrics))).text();
  const shared = parseExposition(text).filter(({ name }) => name === 'copyset_volume_lent_bytes_total');
  return shared.reduce((sum, { value }) => sum + value, 0);
}

/**
 * Reads whole objects and ranges several times. Returns the number of bytes that were sent directly from the page
 * cache.
 */
async function readOften(...args: readonly string[]): Promise<number> {
  await using dev = await startDev(folder, '--block-bytes', '2MiB', ...args);
  const client = new S3Client(dev.ready);
  await client.createBucket('bucket');
  await client.ask({ method: 'PUT', target: '/bucket/key', body: content });
  const random = seededRandom(6);
  for (let round = 0; round < 20; round++) {
    const first = round < 3 ? 0 : random.integer(content.byteLength);
    const last = round < 3 ? content.byteLength - 1 : first + random.integer(content.byteLength - first);
    const range = [['range', `bytes=${first}-${last}`]] as const;
    const answer = await client.ask({ method: 'GET', target: '/bucket/key', headers: round < 3 ? [] : range });
    expect(answer.body.equals(content.subarray(first, last + 1))).toBe(true);
  }
  return await lentBytes(dev);
}

test.runIf(libc !== undefined)('repeated reads are sent from the page cache, with the same bytes', async () => {
  expect(await readOften()).toBeGreaterThan(2 * content.byteLength);
});

test('nothing is sent unchecked if every read is verified', async () => {
  expect(await readOften('--verify-reads', 'always')).toBe(0);
});
