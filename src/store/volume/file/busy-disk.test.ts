import { expect, test } from 'vitest';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import { blockOf, blocksOf, readable, Trial } from './trial.conformance.ts';

const capacityBytes = 16 * MiB;
const blockBytes = 4 * KiB;
/** The disk has as many segments as one of 64 GiB. */
const segmentBytes = capacityBytes / 256;

/** Returns a disk whose frames and sidecars take 85 % of it. */
async function busyDisk() {
  const limits = { segmentBytes, reserveBytes: 3 * segmentBytes, batchBytes: blockBytes };
  const trial = await Trial.create(limits, new MemoryDisk({ capacityBytes }));
  const volume = await trial.open({}, { ...systemClock, monotonicMs: () => 0 });
  const random = seededRandom(1);
  const live: ReturnType<typeof blocksOf> = [];
  let next = 0;
  const put = (count: number) => {
    const added = Array.from({ length: count }, () => blockOf(next++, blockBytes));
    live.push(...added);
    return Promise.all(added.map((block) => volume.put(block)));
  };
  const remove = (count: number) => {
    const removed = Array.from({ length: count }, () => live.splice(random.integer(live.length), 1)).flat();
    return Promise.all(removed.map(({ address }) => deleteBlock(volume, address)));
  };
  while ((await volume.usage()).usedBytes < 0.85 * capacityBytes) await put(10);
  return { trial, volume, live, put, remove };
}

test('steady overwriting at 85 % of live data leaves a twentieth of the disk empty', { timeout: 60_000 }, async () => {
  const { trial, volume, put, remove } = await busyDisk();
  for (let round = 0; round < 40; round++) {
    await remove(20);
    await put(20);
    await volume.compact();
    expect((await trial.memory.space()).freeBytes).toBeGreaterThan(0.05 * capacityBytes);
    expect((await volume.usage()).freeBytes).toBeGreaterThan(0.1 * capacityBytes);
  }
});

test('puts wait for compaction, and fail only when no garbage is left', { timeout: 60_000 }, async () => {
  const { trial, volume, live, put, remove } = await busyDisk();
  await remove(900);
  await put(900);
  expect(await readable(volume, live)).toHaveLength(live.length);
  await expect(put(700)).rejects.toMatchObject({ code: 'disk.full' });
  expect((await volume.usage()).reclaimableBytes).toBe(0);
  expect(trial.problems).toEqual([]);
});

test('deleted tiny blocks leave the index, although large blocks make their garbage look small', async () => {
  const volume = await (await Trial.create({ segmentBytes, minTombstones: 100 })).open();
  await volume.put(blockOf(0, MiB));
  const { indexBytes = 0 } = await volume.usage();
  const tiny = blocksOf(500, 10);
  await Promise.all(tiny.map((block) => volume.put(block)));
  await Promise.all(tiny.map(({ address }) => deleteBlock(volume, address)));
  await volume.compact();
  expect((await volume.usage()).indexBytes).toBeLessThanOrEqual(101 * indexBytes);
});
