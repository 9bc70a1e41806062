import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { forgetPages } from '../../../test/support/forget-pages.ts';
import { readsAtOnce } from '../../../test/support/reads-at-once.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { BlockMemory, give } from '../../base/memory/block-memory.ts';
import { createLog } from '../../base/observe/log.ts';
import { type BlockName, nameBlock } from '../../contracts/storage/block-name.ts';
import type { Disk } from '../disk/disk.ts';
import { withDiskFaults } from '../disk/faults/faulty-disk.ts';
import { MemoryDisk } from '../disk/memory/memory-disk.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { BlockCache, spaceFor } from './block-cache.ts';

const bytes = 100_000;
const contentOf = (number: number) => new Uint8Array(bytes).fill(number);
const nameOf = (number: number): BlockName => nameBlock([contentOf(number)]);
const put = (cache: BlockCache, number: number) => cache.put(nameOf(number), contentOf(number));
const held = (cache: BlockCache) => [1, 2, 3, 4, 5].filter((number) => cache.has(nameOf(number)));

function open(disk: Disk, blocks: number, clock = systemClock, maxBlocks = 100): Promise<BlockCache> {
  const log = createLog({ level: 'error', clock, write: () => undefined });
  const deps = {
    memory: new BlockMemory({ budgetBytes: 0 }),
    verifiedForMs: 60_000,
  };
  return BlockCache.open({ ...deps, disk, clock, log, maxBlocks, budgetBytes: blocks * spaceFor(bytes) });
}

test('evicts the block that was used least recently, also after a restart, and never a pinned one', async () => {
  const disk = new MemoryDisk();
  const before = await open(disk, 3);
  for (const number of [1, 2, 3]) await put(before, number);
  before.touch(nameOf(1));
  await before.close();
  const cache = await open(disk, 3);
  await cache.pin(new Set([nameOf(2)]));
  await put(cache, 4);
  expect(held(cache)).toEqual([1, 2, 4]);
  await cache.pin(new Set([1, 2, 4].map(nameOf)));
  expect([await put(cache, 5), held(cache), cache.usedBytes]).toEqual([false, [1, 2, 4], 3 * spaceFor(bytes)]);
});

test('a disk that is smaller than the budget is reported, and new blocks replace old ones', async () => {
  const cache = await open(new MemoryDisk({ capacityBytes: 2.5 * bytes }), 10);
  for (const number of [1, 2]) await put(cache, number);
  expect([await put(cache, 3), cache.failure?.code]).toEqual([false, 'disk.full']);
  expect([await put(cache, 3), held(cache)]).toEqual([true, [3]]);
  expect(await cache.read(nameOf(3), undefined, {})).toEqual(contentOf(3));
});

test('copies are evicted before older blocks, until they take a quarter of the cache', async () => {
  const cache = await open(new MemoryDisk(), 4);
  for (const number of [1, 2, 3, 4]) await put(cache, number);
  await cache.markCopies((name) => [3, 4].map(nameOf).includes(name));
  await put(cache, 5);
  expect(held(cache)).toEqual([1, 2, 4, 5]);
  await put(cache, 3);
  expect(held(cache)).toEqual([2, 3, 4, 5]);
});

test('a block that arrives twice at once is counted once', async () => {
  const cache = await open(new MemoryDisk(), 4);
  expect(await Promise.all([put(cache, 1), put(cache, 1)])).toEqual([true, true]);
  expect(cache.usedBytes).toBe(spaceFor(bytes));
});

test('a disk whose writes hang is reported, and gets no blocks until it goes on', async () => {
  const time = new SimTime();
  const faults = { schedule: new FaultSchedule({ seed: 1 }), clock: time.clock() };
  const cache = await open(withDiskFaults(new MemoryDisk(), faults), 5, faults.clock);
  faults.schedule.force('write', 'hang');
  const memory = new BlockMemory({ budgetBytes: 0 });
  const borrowed = memory.take(bytes).fill(1);
  expect(await time.run(cache.put(nameOf(1), borrowed), 60_000, 'the put')).toBe(false);
  give(borrowed);
  expect([await put(cache, 2), cache.failure?.code]).toEqual([false, 'disk.io']);
  faults.schedule.release();
  await expect.poll(() => put(cache, 3)).toBe(true);
  expect([held(cache), cache.failure]).toEqual([[1, 3], undefined]);
  // The late write has kept the memory that its caller gave back.
  expect(await cache.read(nameOf(1), undefined, {})).toEqual(contentOf(1));
  expect(memory.usedBytes).toBe(0);
});

test('the number of blocks has a limit, even if the budget has space', async () => {
  const cache = await open(new MemoryDisk(), 10, systemClock, 3);
  for (const number of [1, 2, 3, 4, 5]) await put(cache, number);
  expect(held(cache)).toEqual([3, 4, 5]);
});

test.runIf(readsAtOnce())('a member gets no unverified bytes from pages that were evicted', async () => {
  const root = await mkdtemp(join(tmpdir(), 'copyset-cache-'));
  const disk = openOsDisk(root);
  const openFile = disk.open.bind(disk);
  let isRotten = false;
  disk.open = async (path, ...rest) => {
    const file = await openFile(path, ...rest);
    const read = file.read.bind(file);
    file.read = async (into, ...where) => {
      if (isRotten) forgetPages(join(root, path));
      const count = await read(into, ...where);
      if (isRotten) into.fill(0, 1_000, 2_000);
      return count;
    };
    return file;
  };
  const cache = await open(disk, 3);
  onTestFinished(() => cache.close().then(() => rm(root, { recursive: true })));
  await put(cache, 1);
  const readByte = async () => (await cache.readForMember(nameOf(1), { from: 0, to: bytes, of: bytes }, {}))?.[1_000];
  expect([await readByte(), await readByte()]).toEqual([1, 1]);
  isRotten = true;
  expect([await readByte(), held(cache)]).toEqual([undefined, []]);
});
