import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { sized } from '../../../../test/support/size.ts';
import { systemClock } from '../../../base/clock.ts';
import { systemRandom } from '../../../base/random.ts';
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';
import { decodeBlockName } from '../../../contracts/storage/block-name.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { readWholeBlock } from '../read-block.ts';
import { type SealedBlock, sealBlock, sealNamed } from '../stored-form.ts';
import type { FileVolume } from './file-volume.ts';
import { createFileVolume, openFileVolume } from './open-file-volume.ts';
import { storeId } from './trial.conformance.ts';

const million = 1_000_000;
const count = sized({ sample: 20_000, full: million });
/** Fewer blocks get smaller segments, so that the number of segments stays the same. */
const limits = { segmentBytes: Math.floor((256 * 1024 * 1024 * count) / million), bytesPerSecond: 2 ** 40 };

/** Puts all blocks, says so, and waits to be killed. */
const writer = `
  const { openOsDisk } = await import(${JSON.stringify(new URL('../../disk/os/os-disk.ts', import.meta.url))});
  const { openFileVolume } = await import(${JSON.stringify(new URL('open-file-volume.ts', import.meta.url))});
  const { systemClock } = await import(${JSON.stringify(new URL('../../../base/clock.ts', import.meta.url))});
  const { sealBlock } = await import(${JSON.stringify(new URL('../stored-form.ts', import.meta.url))});
  const [root, count, storeId, limits] = process.argv.slice(1);
  const volume = await openFileVolume({
    disk: openOsDisk(root), storeId, clock: systemClock, limits: JSON.parse(limits),
  });
  let next = 0;
  const startedMs = performance.now();
  await Promise.all(Array.from({ length: 256 }, async () => {
    while (next < Number(count)) {
      const payload = Buffer.alloc(4096);
      payload.writeUInt32LE(next++);
      await volume.put(sealBlock([payload], 3));
    }
  }));
  const seconds = (performance.now() - startedMs) / 1000;
  console.log((count / seconds).toFixed(0) + ' puts/s, RSS ' + (process.memoryUsage.rss() / 1e6).toFixed(0) + ' MB');
  setInterval(() => undefined, 1000);
`;

function blockOf(number: number): SealedBlock {
  const payload = Buffer.alloc(4096);
  payload.writeUInt32LE(number);
  return sealBlock([payload], 3);
}

let root: string;
let child: ChildProcess | undefined;

beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'copyset-million-'));
});
afterEach(async () => {
  child?.kill('SIGKILL');
  await rm(root, { recursive: true });
});

function print(line: string): void {
  process.stdout.write(`${line}, RSS ${(process.memoryUsage.rss() / 1e6).toFixed(0)} MB\n`);
}

async function timed<T>(what: string, work: () => Promise<T>): Promise<T> {
  const startedMs = systemClock.monotonicMs();
  const result = await work();
  print(`${what}: ${((systemClock.monotonicMs() - startedMs) / 1000).toFixed(2)} s`);
  return result;
}

function openVolume(): Promise<FileVolume> {
  return openFileVolume({ disk: openOsDisk(root), storeId, clock: systemClock, limits });
}

/** By 512 at a time. */
async function deleteAllBut(volume: FileVolume, kept: (number: number) => boolean): Promise<void> {
  let next = 0;
  const worker = async () => {
    while (next < count) {
      const number = next++;
      if (!kept(number)) expect(await deleteBlock(volume, blockOf(number).address)).toBe(true);
    }
  };
  await Promise.all(Array.from({ length: 512 }, worker));
}

async function filesBelow(directory: string): Promise<{ files: number; bytes: number }> {
  const names = await readdir(directory);
  const sizes = await Promise.all(names.map(async (name) => (await stat(join(directory, name))).size));
  return { files: names.length, bytes: sizes.reduce((sum, size) => sum + size, 0) };
}

test('many blocks of 4 KiB need few files, start quickly after a kill, and free their space', async () => {
  await createFileVolume({ disk: openOsDisk(root), storeId, clock: systemClock, random: systemRandom });
  const args = ['--input-type=module', '-e', writer, root, String(count), storeId, JSON.stringify(limits)];
  child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const [line] = await once(child.stdout as NodeJS.ReadableStream, 'data');
  print(`${count} blocks: ${String(line).trim()}; here`);
  child.kill('SIGKILL');
  await once(child, 'exit');

  const { files } = await filesBelow(join(root, 'segments'));
  expect(files).toBeLessThan(2000);
  const volume = await timed(`start after kill -9, ${files} files`, openVolume);
  expect(await volume.usage()).toMatchObject({ blocks: count });

  const isKept = (number: number) => number % 10 === 7;
  await timed('delete 90 %', () => deleteAllBut(volume, isKept));
  await timed('compact', () => volume.compact());
  const { liveBytes, usedBytes, blocks } = await volume.usage();
  const left = await filesBelow(join(root, 'segments'));
  print(`${blocks} blocks, ${liveBytes} live bytes, ${left.bytes} used: ${(left.bytes / liveBytes).toFixed(2)}`);
  expect(left.bytes).toBe(usedBytes);
  expect(left.bytes).toBeLessThanOrEqual(2 * liveBytes);
  await volume.close();

  const again = await timed('start', openVolume);
  for (let number = 7; number < count; number += Math.floor(count / 200) * 10) {
    await readWholeBlock(again, blockOf(number).address);
  }
  expect(await again.usage()).toMatchObject({ blocks: count / 10 });
  await again.close();
});

/** A volume does not compare a block with its name, so the name can be changed to one of partition 0. */
function blockInFirstPartition(number: number): SealedBlock {
  const payload = [Buffer.from(String(number))];
  const name = Buffer.from(sealBlock(payload, 3).address.name, 'hex');
  name.writeUInt16BE(name.readUInt16BE() & 0x3f);
  return sealNamed(decodeBlockName(name), payload, 3);
}

async function putInFirstPartition(volume: FileVolume, from: number, to: number): Promise<void> {
  let next = from;
  const worker = async () => {
    while (next < to) await volume.put(blockInFirstPartition(next++));
  };
  await Promise.all(Array.from({ length: 256 }, worker));
}

test('a volume with many blocks in one partition opens, and lists them in order', async () => {
  await createFileVolume({ disk: openOsDisk(root), storeId, clock: systemClock, random: systemRandom });
  const volume = await openVolume();
  for (const from of [0, count, 2 * count])
    await timed(`put ${count} after ${from}`, () => putInFirstPartition(volume, from, from + count));
  await volume.close();

  const again = await timed('start', openVolume);
  let listed = 0;
  for (let after: BlockAddress | undefined; ;) {
    const page = await again.list({ after, partition: 0, limit: 1000 });
    if (page.length === 0) break;
    const names = [after?.name ?? '', ...page.map(({ address }) => address.name)];
    expect(names).toEqual([...new Set(names)].sort());
    listed += page.length;
    after = page.at(-1)?.address;
  }
  expect(listed).toBe(3 * count);
  for (let number = 0; number < 3 * count; number += 9_973)
    expect(await again.stat(blockInFirstPartition(number).address)).toBeDefined();
  await again.close();
});
