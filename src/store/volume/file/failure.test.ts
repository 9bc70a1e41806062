import { describe, expect, test } from 'vitest';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import type { SealedBlock } from '../stored-form.ts';
import type { FileVolume } from './file-volume.ts';
import { segmentPath } from './paths.ts';
import { watchPauseMs } from './segment-watch.ts';
import { blockOf, blocksOf, moments, readable, Trial } from './trial.conformance.ts';

const [gone, retired] = [{ code: 'volume.gone' }, { code: 'volume.retired' }];
const [one, two, three] = [blockOf(1), blockOf(2), blockOf(3)];

async function opened(limits = {}, memory = new MemoryDisk()) {
  const trial = await Trial.create(limits, memory);
  const volume = await trial.open();
  await volume.put(one);
  return { trial, volume };
}

/** Those that were stored. */
async function putAll(volume: FileVolume, blocks: readonly SealedBlock[]): Promise<SealedBlock[]> {
  const stored: SealedBlock[] = [];
  for (let from = 0; from < blocks.length; from += 100) {
    const group = blocks.slice(from, from + 100);
    const results = await Promise.allSettled(group.map((block) => volume.put(block)));
    stored.push(...group.filter((_, at) => results[at]?.status === 'fulfilled'));
  }
  return stored;
}

async function moveAway(memory: MemoryDisk): Promise<void> {
  await memory.rename('identity.json', 'old identity');
  await memory.rename('segments', 'old segments');
}

async function moveBack(memory: MemoryDisk): Promise<void> {
  await memory.rename('old identity', 'identity.json');
  await memory.rename('old segments', 'segments');
}

async function replaceByCopy(memory: MemoryDisk): Promise<void> {
  const copy = async (path: string) => [path, (await readWholeFile(memory, path)) ?? new Uint8Array(0)] as const;
  const copies = await Promise.all(['identity.json', segmentPath(1)].map(copy));
  await moveAway(memory);
  await memory.makeDirectory('segments');
  for (const [path, bytes] of copies) await replaceFile(memory, path, bytes);
}

describe('a volume whose path leads to another directory', () => {
  test.each([
    ['is moved away', moveAway],
    ['is another directory with the same content', replaceByCopy],
  ])('%s: acknowledges nothing', async (_, away) => {
    const { trial, volume } = await opened();
    await away(trial.memory);
    const contents = async () => [await trial.memory.list(''), await Promise.allSettled([trial.files()])];
    const before = await contents();
    await expect(volume.check()).rejects.toMatchObject(gone);
    await expect(volume.put(two)).rejects.toMatchObject(gone);
    await expect(volume.put(one)).rejects.toMatchObject(gone);
    await expect(volume.delete(one.address, { token: await volume.deleteToken() })).rejects.toMatchObject(gone);
    await expect(volume.stat(one.address)).rejects.toMatchObject(gone);
    await expect(volume.stat(two.address)).rejects.toMatchObject(gone);
    await expect(volume.list({ limit: 1 })).rejects.toMatchObject(gone);
    await expect(volume.usage()).rejects.toMatchObject(gone);
    expect(volume.blocks).toBe(1);
    expect(await contents()).toEqual(before);
    await volume.close();
  });

  test('does not acknowledge a group that was being written', async () => {
    const { trial, volume } = await opened();
    trial.schedule.force('sync', 'hang');
    const put = volume.put(two);
    put.catch(() => undefined);
    await moments(50);
    await moveAway(trial.memory);
    trial.schedule.release();
    await expect(put).rejects.toMatchObject(gone);
  });

  test('works again when the path leads back', async () => {
    const { trial, volume } = await opened();
    await moveAway(trial.memory);
    await expect(volume.put(two)).rejects.toMatchObject(gone);
    await moveBack(trial.memory);
    await volume.check();
    expect(await volume.put(two)).toBe('stored');
    expect(await readable(volume, [one, two])).toEqual([0, 1]);
  });

  test('reports that its segments are gone, not that a file was not found', async () => {
    const trial = await Trial.create();
    const volume = await trial.open();
    await trial.memory.remove('segments');
    await expect(volume.check()).rejects.toMatchObject(gone);
    await expect(volume.put(two)).rejects.toMatchObject(gone);
  });

  test('neither creates nor removes segments in a foreign directory', async () => {
    const { trial, volume } = await opened({ segmentBytes: 2000, minGarbageBytes: 1000, maxGarbageShare: 0 });
    await volume.put(two);
    await moments(100);
    const files = await trial.files();
    await trial.memory.rename('identity.json', 'elsewhere');
    await expect(volume.put(three)).rejects.toMatchObject(gone);
    expect(Object.keys(await trial.files()).filter((name) => !(name in files))).toEqual([]);
  });
});

test.each(['open', 'closed'])('a segment that was truncated while %s and is put back is not deleted', async (state) => {
  let nowMs = 0;
  const trial = await Trial.create({ segmentBytes: 5000, minGarbageBytes: 1000, maxGarbageShare: 0 });
  const blocks = blocksOf(4);
  let volume = await trial.open({}, { ...systemClock, monotonicMs: () => nowMs });
  for (const block of blocks) await volume.put(block);
  const intact = await trial.bytesOf(1);
  const putBack = () => trial.memory.corrupt(segmentPath(1), 0, intact);
  await (await trial.memory.open(segmentPath(1), 'write')).truncate(2000);
  if (state === 'closed') {
    await volume.close();
    volume = await trial.open();
    putBack();
  }
  nowMs += watchPauseMs;
  await volume.check();
  await expect.poll(() => volume.blocks, { interval: 1 }).toBe(2);
  await deleteBlock(volume, blockOf(0).address);
  await volume.compact();
  if (state === 'open') putBack();
  await volume.close();
  expect(await readable(await trial.open(), blocks)).toEqual([1, 2, 3]);
});

describe('a segment that disappears', () => {
  test('loses only its blocks, which can be written again', async () => {
    const trial = await Trial.create({ segmentBytes: 2000 });
    const volume = await trial.open();
    for (const block of [one, two, three]) await volume.put(block);
    await trial.memory.remove(segmentPath(2));
    expect(await readable(volume, [one, two, three])).toEqual([0, 2]);
    expect(await volume.usage()).toMatchObject({ blocks: 2 });
    expect(await volume.put(two)).toBe('stored');
    expect(await readable(volume, [one, two, three])).toEqual([0, 1, 2]);
  });

  test.each(['put', 'stat'] as const)('is noticed by a %s before it reports that a block exists', async (call) => {
    const trial = await Trial.create({ segmentBytes: 2000 });
    const volume = await trial.open();
    for (const block of [one, two]) await volume.put(block);
    await trial.memory.remove(segmentPath(1));
    if (call === 'put') expect(await volume.put(one)).toBe('stored');
    else expect(await volume.stat(one.address)).toBeUndefined();
    expect(await readable(volume, [two])).toEqual([0]);
  });

  test('during a write fails the group, and a new segment is created', async () => {
    const { trial, volume } = await opened();
    await trial.memory.remove(segmentPath(1));
    await expect(volume.put(two)).rejects.toMatchObject({ code: 'disk.io' });
    expect(await readable(volume, [one, two])).toEqual([]);
    expect(await volume.put(two)).toBe('stored');
    expect(await readable(volume, [one, two])).toEqual([1]);
    trial.kill();
    expect(await readable(await trial.open(), [one, two])).toEqual([1]);
  });

  test('and is noticed by a reader, is not written any more', async () => {
    const { trial, volume } = await opened();
    await trial.memory.remove(segmentPath(1));
    expect(await readable(volume, [one])).toEqual([]);
    expect(await volume.put(two)).toBe('stored');
    expect(Object.keys(await trial.files())).toEqual(['00000002.seg']);
  });
});

describe('a failed sync', () => {
  test.each(['sync', 'syncDirectory'])('(%s) retires the volume permanently; reads still work', async (operation) => {
    const { trial, volume } = await opened({ segmentBytes: 2000 });
    trial.schedule.force(operation, 'error');
    for (const block of [two, three, one]) await expect(volume.put(block)).rejects.toMatchObject(retired);
    await expect(volume.stat(one.address, { keep: true })).rejects.toMatchObject(retired);
    await expect(volume.check()).rejects.toMatchObject(retired);
    expect(await readable(volume, [one, two, three])).toEqual([0]);
    expect((await volume.list({ limit: 9 })).map(({ address }) => address)).toEqual([one.address]);
    await volume.close();

    const again = await trial.open();
    expect(await readable(again, [one])).toEqual([0]);
    await expect(again.put(three)).rejects.toMatchObject(retired);
    await again.close();
  });

  test('is not repeated: nothing is written any more', async () => {
    const { trial, volume } = await opened();
    trial.schedule.force('sync', 'error');
    await expect(volume.put(two)).rejects.toMatchObject(retired);
    const [writes, files] = [trial.schedule.calls.get('write'), await trial.files()];
    expect(await deleteBlock(volume, one.address)).toBe(true);
    expect(await deleteBlock(volume, one.address)).toBe(false);
    await expect(volume.put(one)).rejects.toMatchObject(retired);
    await volume.compact();
    await volume.close();
    await (await trial.open()).close();
    expect([trial.schedule.calls.get('write'), await trial.files()]).toEqual([writes, files]);
  });

  test('rejects all waiting writes', async () => {
    const { trial, volume } = await opened();
    trial.schedule.force('sync', 'error');
    const first = volume.put(two);
    const second = first.catch(() => volume.put(three));
    const joined = volume.put(two);
    for (const call of [first, second, joined]) await expect(call).rejects.toMatchObject(retired);
  });

  test('at the start retires the volume, and data that is not durable is not confirmed', async () => {
    const { trial } = await opened();
    trial.kill();
    trial.schedule.force('sync', 'error');
    const volume = await trial.open();
    expect(await readable(volume, [one])).toEqual([0]);
    await expect(volume.put(one)).rejects.toMatchObject(retired);
  });

  test('is remembered even if it cannot be recorded', async () => {
    const { trial, volume } = await opened();
    trial.schedule.force('sync', 'error');
    trial.schedule.force('open', 'error');
    await expect(volume.put(two)).rejects.toMatchObject(retired);
    await expect(volume.check()).rejects.toMatchObject(retired);
    expect(await trial.memory.stat('retired.json')).toBeUndefined();
  });
});

describe.each([false, true])('a group that fails (direct: %s)', (direct) => {
  const disk = () => new MemoryDisk({ direct, capacityBytes: 2 ** 30 }); // so little that it is asked for each time

  test.each([
    ['write', 'torn', 'disk.io'],
    ['write', 'full', 'disk.full'],
    ['write', 'error', 'disk.io'],
    ['stat', 'error', 'disk.io'],
    ['space', 'error', 'disk.io'],
  ] as const)('(%s: %s) leaves nothing behind', async (operation, fault, code) => {
    const { trial, volume } = await opened({}, disk());
    const files = await trial.files();
    trial.schedule.force(operation, fault);
    await expect(volume.put(two)).rejects.toMatchObject({ code });
    expect(await trial.files()).toEqual(files);
    await expect(volume.read(two.address)).rejects.toMatchObject({ code: 'block.missing' });
    expect(await volume.put(three)).toBe('stored');
    trial.kill();
    expect(await readable(await trial.open(), [one, two, three])).toEqual([0, 2]);
  });

  test('does not delete blocks later', async () => {
    const { trial, volume } = await opened({}, disk());
    trial.schedule.force('stat', 'error');
    await expect(volume.delete(one.address, { token: await volume.deleteToken() })).rejects.toMatchObject({
      code: 'disk.io',
    });
    expect(await volume.put(one)).toBe('present');
    trial.boot(trial.memory.powerCut(seededRandom(1)));
    expect(await readable(await trial.open(), [one])).toEqual([0]);
  });

  test('and cannot be truncated retires the volume', async () => {
    const { trial, volume } = await opened({}, disk());
    trial.schedule.force('write', 'torn');
    trial.schedule.force('truncate', 'error');
    await expect(volume.put(two)).rejects.toMatchObject(retired);
    await expect(volume.put(three)).rejects.toMatchObject(retired);
  });

  test('at the start of a segment leaves no segment', async () => {
    const trial = await Trial.create({}, disk());
    const volume = await trial.open();
    trial.schedule.force('write', 'full');
    await expect(volume.put(one)).rejects.toMatchObject({ code: 'disk.full' });
    expect(await trial.files()).toEqual({});
    expect(await volume.put(one)).toBe('stored');
    expect(Object.keys(await trial.files())).toEqual(['00000002.seg']);
  });

  test('a sidecar that cannot be written only causes a scan', async () => {
    const { trial, volume } = await opened({ segmentBytes: direct ? 8192 : 2000, checkpointBytes: 10_000 }, disk());
    trial.schedule.force('write', 'torn');
    expect(await volume.put(two)).toBe('stored');
    expect(Object.keys(await trial.files())).toEqual(['00000001.seg', '00000002.seg']);
    trial.kill();
    expect(await readable(await trial.open(), [one, two])).toEqual([0, 1]);
    expect(Object.keys(await trial.files())).toEqual(['00000001.idx', '00000001.seg', '00000002.seg']);
  });
});

describe('a full disk', { timeout: 30_000 }, () => {
  const capacityBytes = 1_000_000;

  async function filled() {
    const trial = await Trial.create({}, new MemoryDisk({ capacityBytes }));
    const volume = await trial.open();
    const blocks = blocksOf(1000);
    const stored = await putAll(volume, blocks);
    return { trial, volume, blocks, stored };
  }

  test('rejects puts while there is still space for deletes', async () => {
    const { trial, volume, blocks, stored } = await filled();
    expect(stored.length).toBeGreaterThan(600);
    expect(stored.length).toBeLessThan(blocks.length);
    expect(await volume.usage()).toMatchObject({ blocks: stored.length });
    expect((await trial.memory.space()).freeBytes).toBeGreaterThan(capacityBytes / 32);
    const deleted = await Promise.all(stored.slice(0, 500).map(({ address }) => deleteBlock(volume, address)));
    expect(deleted.every(Boolean)).toBe(true);
  });

  test('accepts puts again when enough was deleted, even if it is little of each segment', async () => {
    const { volume, stored } = await filled();
    const [kept, deleted] = [stored.filter((_, at) => at % 5 !== 0), stored.filter((_, at) => at % 5 === 0)];
    await Promise.all(deleted.map(({ address }) => deleteBlock(volume, address)));
    await volume.compact();
    const fresh = Array.from({ length: 70 }, (_, at) => blockOf(10_000 + at));
    for (const block of fresh) expect(await volume.put(block)).toBe('stored');
    expect(await readable(volume, [...kept, ...fresh])).toHaveLength(kept.length + fresh.length);
  });

  test('starts compaction after rejecting puts', async () => {
    const { trial, volume, stored } = await filled();
    await Promise.all(stored.slice(0, 200).map(({ address }) => deleteBlock(volume, address)));
    await moments(50_000);
    const { freeBytes, reclaimableBytes = 0 } = await volume.usage();
    expect(freeBytes - reclaimableBytes).toBeGreaterThan(150_000);
    expect(trial.problems).toEqual([]);
  });
});

describe('a device that hangs', () => {
  test('blocks its callers only until they abort', async () => {
    const { trial, volume } = await opened();
    trial.schedule.force('write', 'hang');
    const abort = new AbortController();
    const put = volume.put(two, { signal: abort.signal });
    const joined = volume.put(two, { signal: abort.signal });
    const deleted = volume.delete(two.address, { token: await volume.deleteToken(), signal: abort.signal });
    const behind = volume.put(three);
    expect(await readable(volume, [one])).toEqual([0]);
    abort.abort();
    for (const call of [put, joined, deleted]) {
      await expect(call).rejects.toMatchObject({ code: 'request.aborted' });
    }
    trial.schedule.release();
    expect(await behind).toBe('stored');
    expect(await readable(volume, [one, two, three])).toEqual([0, 2]);
  });

  test('blocks a read only until it is aborted, and no other reads', async () => {
    const { trial, volume } = await opened({ maxInFlight: 7 });
    trial.schedule.force('read', 'hang');
    const abort = new AbortController();
    const hung = volume.read(one.address, undefined, { signal: abort.signal });
    await moments(50);
    expect(await readable(volume, [one])).toEqual([0]);
    expect(await volume.put(two)).toBe('stored');
    abort.abort();
    await expect(hung).rejects.toMatchObject({ code: 'request.aborted' });
    trial.schedule.release();
  });

  test('blocks a close only until it is aborted', async () => {
    const { trial, volume } = await opened();
    trial.schedule.force('sync', 'hang');
    const put = volume.put(two);
    const abort = new AbortController();
    const closing = volume.close({ signal: abort.signal });
    await moments(50);
    abort.abort();
    await expect(closing).rejects.toMatchObject({ code: 'request.aborted' });
    await expect(volume.put(three)).rejects.toMatchObject({ code: 'closed' });
    trial.schedule.release();
    expect(await put).toBe('stored');
    await volume.close();
    await (await trial.open()).close();
  });

  test('rejects writes if too many are waiting', async () => {
    const { trial, volume } = await opened({ maxQueuedJobs: 3 });
    trial.schedule.force('sync', 'hang');
    const [first, ...rest] = blocksOf(8).slice(2);
    const writing = volume.put(first ?? one);
    await moments(50);
    const results = Promise.allSettled(rest.map((block) => volume.put(block)));
    await moments(50);
    trial.schedule.release();
    expect((await results).map(({ status }) => status)).toEqual([
      'fulfilled',
      'fulfilled',
      'fulfilled',
      'rejected',
      'rejected',
    ]);
    expect(await writing).toBe('stored');
  });
});

describe('costs', () => {
  test('many parallel puts need few syncs', async () => {
    const { trial, volume } = await opened();
    const before = trial.schedule.calls.get('sync') ?? 0;
    await Promise.all(blocksOf(200).map((block) => volume.put(block)));
    expect((trial.schedule.calls.get('sync') ?? 0) - before).toBeLessThan(5);
  });

  test('few files are open, however many segments are read', async () => {
    const { trial, volume } = await opened({ segmentBytes: 2000, maxOpenSegments: 3, maxInFlight: 4 });
    const blocks = blocksOf(30);
    for (const block of blocks) await volume.put(block);
    for (let rounds = 0; rounds < 3; rounds++) expect(await readable(volume, blocks)).toHaveLength(30);
    const before = trial.schedule.calls.get('open') ?? 0;
    for (let rounds = 0; rounds < 5; rounds++) await readable(volume, blocks.slice(-3));
    expect((trial.schedule.calls.get('open') ?? 0) - before).toBeLessThanOrEqual(3);
    expect(Object.values(await trial.files()).length).toBeLessThan(2 * 30 + 2);
  });
});
