/**
 * The package koffi, direct I/O and Linux system calls are optional. Without them everything works, but more slowly,
 * and `status` lists what is missing. A store can be moved between such machines.
 */
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { libc } from '../../src/base/os/libc.ts';
import { seededRandom } from '../../src/base/random.ts';
import { MiB } from '../../src/base/units.ts';
import { S3Client } from '../support/client.ts';
import { type DevProcess, launchDev, whenReady } from '../support/dev-process.ts';
import { peakResidentBytes } from './soak/leaks.ts';

const withoutKoffi = new URL('../support/without-koffi.mjs', import.meta.url).href;
const under = ['env', `NODE_OPTIONS=--import=${withoutKoffi}`];
/** A file system in memory, if available. */
const memoryFolder = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();

const random = seededRandom(9);
const [small, whole] = [random.bytes(3000), random.bytes(3 * 2 ** 20 + 5)];
const parts = [random.bytes(5 * 2 ** 20), random.bytes(70_000)];
const all = Buffer.concat(parts);

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(memoryFolder, 'copyset-portable-'));
});
afterEach(() => rm(folder, { recursive: true, force: true }));

function start(args: readonly string[], launch = {}): Promise<DevProcess> {
  return whenReady(launchDev(folder, ['--block-bytes', '1MiB', ...args], launch));
}

async function fill(dev: DevProcess): Promise<void> {
  using client = new S3Client(dev.ready);
  await client.createBucket('bucket');
  await client.put('bucket', 'small', small);
  await client.put('bucket', 'whole', whole);
  await client.putParts('bucket', 'parts', parts);
  await client.copy('bucket', 'whole', 'copy');
  await client.put('bucket', 'gone', small);
  await client.delete('bucket', 'gone');
}

async function check(dev: DevProcess): Promise<void> {
  using client = new S3Client(dev.ready);
  expect((await client.list('bucket')).map(({ key }) => key)).toEqual(['copy', 'parts', 'small', 'whole']);
  const expected = { small, whole, parts: all, copy: whole };
  for (const [key, bytes] of Object.entries(expected)) {
    for (const round of ['first', 'again']) {
      const body = (await client.get('bucket', key))?.body;
      expect([key, round, body?.equals(bytes)]).toEqual([key, round, true]);
    }
  }
  const headers = [['range', 'bytes=1000000-4999999']] as const;
  const { status, body } = await client.ask({ method: 'GET', target: '/bucket/parts', headers });
  expect([status, body.equals(all.subarray(1_000_000, 5_000_000))]).toEqual([206, true]);
}

test('without koffi, in memory', async () => {
  await using dev = await start([], { under });
  await fill(dev);
  await check(dev);
  const { front } = await dev.status();
  expect(front.lacksSendfile).toBe(true);
});

test.runIf(process.platform === 'linux')('without koffi, a data thread does not keep discarded blocks', async () => {
  const options = ['--threads', '1', '--memory-bytes', '64MiB', '--block-bytes', '32MiB', '--volumes', '1'];
  await using dev = await start([...options, '--replicas', '1'], { under });
  using client = new S3Client(dev.ready);
  await client.createBucket('bucket');
  await client.put('bucket', 'large', new Uint8Array(32 * MiB));
  const before = await peakResidentBytes(dev.ready);
  // The sizes alternate, so that each buffer displaces the one before it.
  for (let round = 0; round < 40; round++) {
    const headers = [['range', `bytes=0-${(20 + 4 * (round % 3)) * MiB}`]] as const;
    expect((await client.ask({ method: 'GET', target: '/bucket/large', headers })).status).toBe(206);
  }
  expect((await peakResidentBytes(dev.ready)) - before).toBeLessThan(500 * MiB);
});

test('a store can be moved to a machine without koffi and back', async () => {
  for (const [round, launch] of [{}, { under }, {}].entries()) {
    const dev = await start([], launch);
    if (round === 0) await fill(dev);
    await check(dev);
    const { front } = await dev.status();
    expect(front.lacksSendfile).toBe(round === 1 || libc === undefined);
    expect(await dev.end()).toBe(0);
  }
});
