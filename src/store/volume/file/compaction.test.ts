import { describe, expect, test } from 'vitest';
import { withFiles } from '../../../../test/support/changed-disk.ts';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { seededRandom } from '../../../base/random.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import { frameBytesOf, frameHeaderBytes, segmentHeaderBytes } from '../segment/format.ts';
import { type SealedBlock, sealAt, storedBytesOf } from '../stored-form.ts';
import { idleAfterMs, retryAfterMs } from './compactor.ts';
import type { FileVolume } from './file-volume.ts';
import { blockOf, blocksOf, moments, readable, Trial } from './trial.conformance.ts';

const frameBytes = frameBytesOf({ storedBytes: storedBytesOf(1000) });
/** Ten blocks of 1,000 bytes to a segment. */
const limits = {
  segmentBytes: segmentHeaderBytes + 10 * frameBytes,
  maxGarbageShare: 0.5,
  minGarbageBytes: 4000,
  batchBytes: 3000,
};

/** Positions of the frames in their segments follow from the order of the puts. */
async function putInOrder(volume: FileVolume, blocks: readonly SealedBlock[]): Promise<void> {
  for (const block of blocks) await volume.put(block);
}

function positionOf(at: number): number {
  return segmentHeaderBytes + (at % 10) * frameBytes;
}

async function opened(count: number, clock = systemClock) {
  const trial = await Trial.create(limits);
  const volume = await trial.open({}, clock);
  const blocks = blocksOf(count);
  await putInOrder(volume, blocks);
  return { trial, volume, blocks };
}

async function deleteAll(volume: FileVolume, blocks: readonly SealedBlock[]): Promise<void> {
  await Promise.all(blocks.map(({ address }) => deleteBlock(volume, address)));
}

describe('compaction', () => {
  test('uses less than twice the size of live data after nine of ten blocks are deleted', async () => {
    const { trial, volume, blocks } = await opened(300);
    const [kept, deleted] = [blocks.filter((_, at) => at % 10 === 3), blocks.filter((_, at) => at % 10 !== 3)];
    await deleteAll(volume, deleted);
    await volume.compact();
    const { liveBytes, usedBytes } = await volume.usage();
    const onDisk = Object.values(await trial.files()).reduce((sum, bytes) => sum + bytes, 0);
    expect(usedBytes).toBe(onDisk);
    expect(usedBytes).toBeLessThan(2 * liveBytes);
    expect(await readable(volume, kept)).toHaveLength(30);
    await volume.close();
    const again = await trial.open();
    expect(await readable(again, blocks)).toEqual(blocks.map((_, at) => at).filter((at) => at % 10 === 3));
    expect(await again.usage()).toMatchObject({ blocks: 30, liveBytes });
  });

  test('keeps fragments, as the recovery after a crash does', async () => {
    const trial = await Trial.create(limits);
    const fragments = blocksOf(25).map(({ address }, at) =>
      sealAt({ ...address, fragment: 2 }, at % 8 === 0 ? [] : blockOf(100 + at).payload, { blockBytes: 4000 }),
    );
    await putInOrder(await trial.open(), fragments);
    trial.kill();
    const volume = await trial.open();
    expect(await readable(volume, fragments)).toHaveLength(25);
    const before = await volume.usage();
    await deleteAll(
      volume,
      fragments.filter((_, at) => at % 4 !== 0),
    );
    await volume.compact();
    expect((await volume.usage()).usedBytes).toBeLessThan(before.usedBytes / 2);
    expect(await readable(volume, fragments)).toEqual([0, 4, 8, 12, 16, 20, 24]);
    expect(trial.damaged).toEqual([]);
  });

  test('keeps the position of the volume, also when the segment with the last write is removed', async () => {
    const { trial, volume, blocks } = await opened(25);
    await deleteAll(volume, blocks);
    const { position } = volume;
    expect(position).toBe(50);
    await volume.compact();
    expect((await volume.usage()).usedBytes).toBeLessThan(4000);
    await volume.close();
    const again = await trial.open();
    expect(again.position).toBe(position);
    await again.put(blockOf(1));
    expect(again.position).toBeGreaterThan(position);
  });

  test('starts automatically, and only if needed', async () => {
    const { trial, volume, blocks } = await opened(100);
    const before = await trial.files();
    await deleteAll(volume, blocks.slice(0, 20));
    await moments(2000);
    expect(Object.keys(await trial.files())).toEqual(expect.arrayContaining(Object.keys(before)));
    await deleteAll(volume, blocks.slice(20, 60));
    await moments(2000);
    expect(Object.keys(await trial.files())).not.toContain('00000001.seg');
  });

  test('leaves little in an emptied volume', async () => {
    const { trial, volume, blocks } = await opened(100);
    await deleteAll(volume, blocks);
    await volume.compact();
    expect((await volume.usage()).usedBytes).toBeLessThan(3 * limits.minGarbageBytes);
    trial.kill();
    expect(await (await trial.open()).usage()).toMatchObject({ blocks: 0, liveBytes: 0 });
  });

  test('removes tombstones after many rounds of puts and deletes', async () => {
    const { trial, volume, blocks } = await opened(30);
    for (let round = 0; round < 60; round++) {
      const passing = Array.from({ length: 20 }, (_, at) => blockOf(1000 + round * 20 + at, 300));
      await putInOrder(volume, passing);
      await deleteAll(volume, passing);
    }
    await volume.compact();
    const { usedBytes, liveBytes } = await volume.usage();
    expect(usedBytes).toBeLessThan(2 * liveBytes);
    expect(Object.keys(await trial.files()).length).toBeLessThan(15);
    expect(await readable(volume, blocks)).toHaveLength(30);
  });

  test('removes a segment only after its copies are durable', async () => {
    const { trial, volume, blocks } = await opened(20);
    trial.schedule.force('sync', 'hang', 2); // the first is of the deletes
    await deleteAll(volume, blocks.slice(0, 9));
    await moments(1000);
    expect(trial.schedule.fired.get('sync:hang')).toBe(1);
    expect(Object.keys(await trial.files())).toContain('00000001.seg');
    trial.schedule.release();
    await volume.compact();
    expect(Object.keys(await trial.files())).not.toContain('00000001.seg');
    expect(await readable(volume, blocks.slice(9))).toHaveLength(11);
  });

  test('does not bring deleted blocks back when segments reappear', async () => {
    for (let seed = 1; seed <= 10; seed++) {
      const { trial, volume: filled, blocks } = await opened(20);
      await filled.close();
      const volume = await trial.open({ minGarbageBytes: 0 });
      await deleteAll(volume, blocks);
      await volume.compact();
      expect(await trial.files()).toEqual({});
      trial.boot(trial.memory.powerCut(seededRandom(seed)));
      expect(await (await trial.open()).usage()).toMatchObject({ blocks: 0 });
    }
  });

  test('does not disturb a reader that holds the segment open', async () => {
    const { trial, volume, blocks } = await opened(20);
    trial.schedule.force('read', 'hang');
    const reading = volume.read((blocks[9] as SealedBlock).address);
    await moments(50);
    await deleteAll(volume, blocks.slice(0, 9));
    await volume.compact();
    expect(Object.keys(await trial.files())).not.toContain('00000001.seg');
    trial.schedule.release();
    expect((await reading).byteLength).toBe(storedBytesOf(1000));
  });

  test('does not hide a block from continuous readers', async () => {
    const { volume, blocks } = await opened(100);
    const kept = blocks.filter((_, at) => at % 10 === 0);
    const deleting = deleteAll(
      volume,
      blocks.filter((_, at) => at % 10 !== 0),
    );
    for (let rounds = 0; rounds < 30; rounds++) expect(await readable(volume, kept)).toHaveLength(10);
    await deleting;
    await volume.compact();
    expect(await readable(volume, kept)).toHaveLength(10);
  });

  test('reports a damaged block and keeps its bytes as they are, also through a power cut', async () => {
    const { trial, volume, blocks } = await opened(20);
    await volume.close();
    const { address } = blocks[9] as SealedBlock;
    await trial.damage(1, positionOf(9) + frameHeaderBytes + 500);
    const compacting = await trial.open({ checkpointBytes: limits.segmentBytes });
    const stored = await compacting.read(address);
    await deleteAll(compacting, blocks.slice(0, 8));
    await compacting.compact();
    expect([trial.damaged, trial.problems]).toEqual([[address], []]);
    expect(Object.keys(await trial.files())).not.toContain('00000001.seg');
    expect(await compacting.read(address)).toEqual(stored);
    trial.boot(trial.memory.powerCut(seededRandom(1)));
    expect(await (await trial.open()).read(address)).toEqual(stored);
  });

  test('does not report a repaired block as damaged', async () => {
    const { trial, volume, blocks } = await opened(20);
    await trial.damage(1, positionOf(8) + frameHeaderBytes + 500);
    const repairing = volume.put(blocks[8] as SealedBlock, { replace: true });
    await deleteAll(volume, blocks.slice(0, 8));
    await repairing;
    await volume.compact();
    expect(trial.damaged).toEqual([]);
    expect(await readable(volume, blocks.slice(8))).toHaveLength(12);
  });

  test('saves a block if only its frame header is damaged, although a scan would not find it', async () => {
    const { trial, volume, blocks } = await opened(20);
    await trial.damage(1, positionOf(8) + 5);
    await trial.memory.remove('segments/00000001.idx');
    await deleteAll(volume, blocks.slice(0, 8));
    await volume.compact();
    expect(trial.damaged).toEqual([]);
    expect(await readable(volume, blocks.slice(8))).toHaveLength(12);
    trial.kill();
    expect(await readable(await trial.open(), blocks.slice(8))).toHaveLength(12);
  });

  test('can miss a damaged frame header, which a read of the whole block finds and repair fixes', async () => {
    const { trial, volume, blocks } = await opened(20);
    const block = blocks[8] as SealedBlock;
    await trial.damage(1, positionOf(8) + 5);
    expect(await volume.read(block.address, { from: 0, to: 10 })).toHaveLength(10);
    await expect(volume.read(block.address)).rejects.toMatchObject({ code: 'block.damaged' });
    await volume.put(block, { replace: true });
    trial.kill();
    expect(await readable(await trial.open(), blocks)).toHaveLength(20);
  });

  test('keeps an unreadable segment until repair has replaced its blocks', async () => {
    const { trial, volume, blocks } = await opened(20);
    const [bad, other] = [blocks[8] as SealedBlock, blocks[9] as SealedBlock];
    const open = trial.schedule.calls.get('open') ?? 0;
    await deleteAll(volume, blocks.slice(0, 7));
    trial.schedule.force('read', 'error', 2);
    trial.schedule.force('read', 'error', 3);
    await deleteBlock(volume, (blocks[7] as SealedBlock).address);
    await volume.compact();
    expect(trial.schedule.calls.get('open')).toBeGreaterThan(open);
    expect(trial.problems.map(({ code }) => code)).toContain('disk.io');
    expect(volume.compactionFailure()).toMatchObject({ code: 'disk.io' });
    expect(trial.damaged.length).toBeGreaterThan(0);
    expect(Object.keys(await trial.files())).toContain('00000001.seg');
    expect(await readable(volume, [bad, other])).toEqual([0, 1]);
    await volume.put(bad, { replace: true });
    await volume.compact();
    expect(volume.compactionFailure()).toBeUndefined();
    expect(Object.keys(await trial.files())).not.toContain('00000001.seg');
    expect(await readable(volume, blocks.slice(8))).toHaveLength(12);
  });

  test('tries a failed segment again after a pause', async () => {
    let nowMs = 0;
    const { trial, volume, blocks } = await opened(20, { ...systemClock, monotonicMs: () => nowMs });
    await deleteAll(volume, blocks.slice(0, 7));
    trial.schedule.force('read', 'error', 2);
    trial.schedule.force('read', 'error', 3);
    await deleteAll(volume, blocks.slice(7, 8));
    await volume.compact();
    await volume.check();
    await volume.compact();
    expect(volume.compactionFailure()).toMatchObject({ code: 'disk.io' });
    nowMs += retryAfterMs;
    await volume.check();
    await expect.poll(() => volume.compactionFailure()).toBeUndefined();
    expect(Object.keys(await trial.files())).not.toContain('00000001.seg');
    expect(await readable(volume, blocks)).toHaveLength(12);
  });

  test('stops when the volume closes, and continues after the next start', async () => {
    const { trial, volume, blocks } = await opened(100);
    await deleteAll(volume, blocks.slice(0, 60));
    await volume.close();
    const again = await trial.open();
    await again.compact();
    expect(await readable(again, blocks)).toHaveLength(40);
    expect((await again.usage()).usedBytes).toBeLessThan(2 * (await again.usage()).liveBytes);
  });

  test('pauses to stay within its speed limit', async () => {
    const pauses: number[] = [];
    const { trial, volume, blocks } = await opened(40);
    await volume.close();
    const clock = {
      ...systemClock,
      wallMs: () => 0,
      monotonicMs: () => 0,
      sleep: async (ms: number) => void pauses.push(ms),
    };
    const paced = await trial.open({ bytesPerSecond: 1000 }, clock);
    await deleteAll(
      paced,
      blocks.filter((_, at) => at % 10 > 2),
    );
    await paced.compact();
    const copied = pauses.reduce((sum, ms) => sum + ms, 0);
    expect(copied).toBeGreaterThanOrEqual(3 * frameBytes);
    expect(Math.max(...pauses)).toBeLessThanOrEqual(limits.batchBytes + frameBytes);
  });
});

describe('compaction with direct I/O', () => {
  const directLimits = { segmentBytes: 64 * 4096, maxGarbageShare: 0.5, minGarbageBytes: 8 * 4096, batchBytes: 65_536 };

  async function openedDirect(count: number) {
    const trial = await Trial.create(directLimits, new MemoryDisk({ direct: true }));
    const volume = await trial.open();
    const blocks = blocksOf(count);
    await putInOrder(volume, blocks);
    return { trial, volume, blocks };
  }

  test('merges groups of one small block, and ends', async () => {
    const { trial, volume, blocks } = await openedDirect(400);
    await volume.compact();
    const { usedBytes, liveBytes } = await volume.usage();
    expect(usedBytes).toBeLessThan(2 * liveBytes);
    expect(await readable(volume, blocks)).toHaveLength(400);
    trial.kill();
    expect(await readable(await trial.open(), blocks)).toHaveLength(400);
  });

  test('uses less than twice the size of live data although each delete was a separate group', async () => {
    const { volume, blocks } = await openedDirect(1000);
    for (const [at, { address }] of blocks.entries()) if (at % 10 !== 3) await deleteBlock(volume, address);
    await volume.compact();
    const { usedBytes, liveBytes } = await volume.usage();
    expect(usedBytes).toBeLessThan(2 * liveBytes);
    expect(await readable(volume, blocks)).toHaveLength(100);
  });

  test.each([1, 2, 7])('of a volume with %d small blocks ends', async (count) => {
    const { trial, volume, blocks } = await openedDirect(count);
    const tight = await (async () => {
      await volume.close();
      return trial.open({ minGarbageBytes: 0, maxGarbageShare: 0, tightBytes: Number.POSITIVE_INFINITY });
    })();
    await tight.put(blockOf(1000));
    await tight.compact();
    expect(await readable(tight, blocks)).toHaveLength(count);
    const files = await trial.files();
    await tight.compact();
    expect(await trial.files()).toEqual(files);
  });
});

test.each([1, 2])('%i bad reads during a compaction do not destroy an intact block', async (badReads) => {
  const trial = await Trial.create(limits);
  let left = badReads;
  trial.disk = withFiles(trial.disk, (file) => ({
    read: async (into, position) => {
      const bytes = await file.read(into, position);
      if (position === positionOf(0) + frameHeaderBytes && left > 0) into.fill(left--, 500, 510);
      return bytes;
    },
  }));
  const [volume, blocks] = [await trial.open(), blocksOf(10)];
  await putInOrder(volume, blocks);
  await deleteAll(volume, blocks.slice(1));
  await volume.compact();
  expect([left, await readable(volume, blocks)]).toEqual([0, [0]]);
});

test('a compaction does not leave the blocks that it has copied to the garbage collector', async () => {
  const trial = await Trial.create(limits);
  const buffers: Uint8Array[] = [];
  trial.disk = withFiles(trial.disk, (file) => ({
    read: (into, position) => {
      if (position === positionOf(0) + frameHeaderBytes) buffers.push(into);
      return file.read(into, position);
    },
  }));
  const [volume, blocks] = [await trial.open(), blocksOf(10)];
  await putInOrder(volume, blocks);
  await deleteAll(volume, blocks.slice(1));
  await volume.compact();
  expect(buffers.map(({ byteLength }) => byteLength)).toEqual([0]);
});

test('a put fails at once if a quota refuses it although the disk shows free space', async () => {
  const trial = await Trial.create({}, new MemoryDisk({ direct: true }));
  let refusals = 0;
  trial.disk = withFiles(trial.disk, (file) => ({
    write: async (pieces, position) => {
      if (position > 0 && ++refusals < 10) throw new CopysetError('disk.full', 'the quota is exceeded');
      await file.write(pieces, position);
    },
  }));
  const volume = await trial.open();
  await expect(volume.put(blockOf(0))).rejects.toMatchObject({ code: 'disk.full' });
  expect(refusals).toBe(1);
});

test('an idle volume gives back the garbage that a busy one keeps', async () => {
  let nowMs = 0;
  const trial = await Trial.create({ ...limits, maxGarbageShare: 1e9, lowBytes: 0, tightBytes: 0 });
  const volume = await trial.open({}, { ...systemClock, monotonicMs: () => nowMs });
  const filesAfter = async (ms: number) => {
    nowMs += ms;
    await volume.check();
    await volume.compact();
    return Object.keys(await trial.files());
  };
  const blocks = blocksOf(200);
  await putInOrder(volume, blocks);
  const before = await filesAfter(0);
  await deleteAll(volume, blocks.slice(0, 20));
  expect(await filesAfter(idleAfterMs)).toEqual(expect.arrayContaining(before));
  expect(await filesAfter(idleAfterMs)).not.toContain('00000001.seg');
  expect((await volume.usage()).blocks).toBe(180);
});
