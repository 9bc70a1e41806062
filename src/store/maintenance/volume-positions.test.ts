import { beforeEach, describe, expect, test, vi } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { namesOf, partitionsOf, SpreadBlocks } from '../../../test/support/spread-blocks.ts';
import { beforeQueueReads } from '../../../test/support/watched-queue.ts';
import { present } from '../../base/assert.ts';
import { CopysetError } from '../../base/errors.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import { silentLog } from '../../base/observe/log.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { allVersions } from '../catalog/records/version.ts';
import { type VolumePosition, volumePositionCodec, volumePositionKey } from '../catalog/records/volume-position.ts';
import { countQueuedRepairs, enqueueRepairs, scanRepairQueue } from '../catalog/repair-queue.ts';
import { readRecord } from '../catalog/stored.ts';
import { setVolumeState } from '../replica/change-volumes.ts';
import { haveLastCopies, inClasses } from '../replica/core/may-fail.ts';
import { readHoldings } from '../replica/holdings.ts';
import { HoldingsScan } from '../replica/holdings-scan.ts';
import { enqueueBadCopy } from '../startup/storage.ts';
import { KnownDamage } from '../volume/known-damage.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';
import type { BlockStat } from '../volume/volume.ts';
import { partitionsMovingTo } from './missing-copies.ts';
import { VolumePositions } from './volume-positions.ts';

const { signal } = new AbortController();
let storage: MemoryStorage;
let volumes: MemoryVolume[];

beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 3, bucketDefaults: { copies: 3 } });
  volumes = storage.registry.all().map(({ volume }) => volume as MemoryVolume);
  await storage.store.createBucket('models');
});

function startPositions(jobs?: Jobs): VolumePositions {
  return new VolumePositions({
    ...(jobs && { jobs }),
    storage: { ...storage, layouts: storage.repair.layouts },
    catalog: { journals: () => [] },
    log: silentLog,
    onMissing: () => undefined,
  });
}

async function write(key: string): Promise<void> {
  await storage.store.put('models', key, { body: bodyOf(Buffer.from(key.repeat(1000))), headers: { metadata: {} } });
}

async function restart(): Promise<VolumePositions> {
  const positions = startPositions();
  await positions.opened(volumes);
  await positions.round(signal);
  return positions;
}

async function isTrusted(id: VolumeId): Promise<boolean> {
  return (await readHoldings({ ...storage, layouts: storage.repair.layouts }, {})).trusted.has(id);
}

function watchLists() {
  return volumes.map((volume) => vi.spyOn(volume, 'list'));
}

test('volumes that are up to date are not listed, even if there were writes after the last checkpoint', async () => {
  await write('one');
  await startPositions().record();
  await write('two');
  const lists = watchLists();
  const { missing, restored } = await restart();
  expect({ missing, restored }).toEqual({ missing: 0, restored: [] });
  for (const list of lists) expect(list).not.toHaveBeenCalled();
  expect(await countQueuedRepairs(storage.kv)).toBe(0);
});

test('a missing copy that was written after the last checkpoint is found without listing the volume', async () => {
  const [volume] = volumes as [MemoryVolume];
  await startPositions().record();
  await write('one');
  const [{ address }] = (await volume.list({ limit: 1 })) as [BlockStat];
  await deleteBlock(volume, address);
  const lists = watchLists();
  await restart();
  for (const list of lists) expect(list).not.toHaveBeenCalled();
  const queued = await Array.fromAsync(scanRepairQueue(storage.kv), ({ record }) => record);
  expect(queued).toMatchObject([{ name: address.name, volumes: [volume.id] }]);
});

test('the check ends although other nodes commit more often than this one reads the change log', async () => {
  await startPositions().record();
  await write('one');
  const { kv } = storage;
  const changes = kv.changes.bind(kv);
  let reads = 0;
  kv.changes = async (after, limit, options) => {
    if (++reads < 100) await storage.store.createBucket(`other-${reads}`);
    return changes(after, limit, options);
  };
  expect((await restart()).missing).toBe(0);
  expect(reads).toBeLessThan(5);
});

test('the search of the catalog that follows a comparison shows its progress', async () => {
  await write('one');
  await write('two');
  const jobs = new Jobs(storage.repair.clock);
  const positions = startPositions(jobs);
  await positions.compare(volumes.map(({ id }) => id));
  await positions.round(signal);
  await jobs.finished('compare-2');
  expect(await Array.fromAsync(jobs.follow('compare-2'))).toMatchObject([{ unit: 'records', done: 2 }]);
});

test('a block that no volume has is reported, as after all its volumes were restored from old copies', async () => {
  await write('one');
  const [{ address }] = (await (volumes[0] as MemoryVolume).list({ limit: 1 })) as [BlockStat];
  for (const volume of volumes) await deleteBlock(volume, address);
  const positions = startPositions();
  await positions.compare(volumes.map(({ id }) => id));
  await positions.round(signal);
  const queued = await Array.fromAsync(scanRepairQueue(storage.kv), ({ record }) => record);
  expect(queued).toMatchObject([{ name: address.name }]);
});

test('the same holds if the block was written after the last checkpoint', async () => {
  await startPositions().record();
  await write('one');
  const [{ address }] = (await (volumes[0] as MemoryVolume).list({ limit: 1 })) as [BlockStat];
  for (const volume of volumes) await deleteBlock(volume, address);
  await restart();
  expect(await countQueuedRepairs(storage.kv)).toBe(1);
});

test.each([
  [0, false],
  [1, false],
  [2, true],
])('if %i of two distrusted volumes lack a block, the silent third is waited for: %s', async (count, isAwaited) => {
  await write('one');
  const [dead, ...survivors] = volumes as [MemoryVolume, ...MemoryVolume[]];
  const [{ address }] = (await dead.list({ limit: 1 })) as [BlockStat];
  for (const volume of survivors.slice(0, count)) await deleteBlock(volume, address);
  present(storage.registry.get(dead.id), 'a volume').isOffline = true;
  const state = { ...storage, layouts: storage.repair.layouts };
  const isNeeded = async () => haveLastCopies(inClasses(await readHoldings(state, {}), [3]), [dead.id]);
  const positions = startPositions();
  await positions.compare(survivors.map(({ id }) => id));
  await positions.round(signal);
  expect(await isNeeded()).toBe(isAwaited);
  await startPositions().opened(survivors);
  expect(await isNeeded()).toBe(true);
});

test.each([true, false])('volumes stay distrusted if only a silent one has a manifest: %s', async (isOnSilent) => {
  storage = await startMemoryStorage({ volumes: 3, bucketDefaults: { copies: 3 }, limits: { maxInlineBlocks: 0 } });
  await storage.store.createBucket('models');
  await write('one');
  const [dead, ...survivors] = storage.registry.local();
  for (const volume of isOnSilent ? survivors : [])
    for (const { address } of await volume.list({ limit: 10 })) await deleteBlock(volume, address);
  (dead as MemoryVolume).fail(new CopysetError('volume.gone', 'the disk is unplugged'));
  present(dead && storage.registry.get(dead.id), 'a volume').isOffline = true;
  const positions = startPositions();
  await positions.compare(survivors.map(({ id }) => id));
  await positions.round(signal);
  for (const { id } of survivors) expect(await isTrusted(id)).toBe(!isOnSilent);
});

test('a volume that returns while the repair queue is read is not trusted', async () => {
  const [{ id }] = volumes as [MemoryVolume];
  let returning: Promise<void> | undefined;
  beforeQueueReads(storage.kv, () => (returning ??= startPositions().compare([id])));
  expect(await isTrusted(id)).toBe(false);
});

test('a volume that returns while a slow scan of the queue is reused is not trusted', async () => {
  const [{ id }] = volumes as [MemoryVolume];
  beforeQueueReads(storage.kv, () => storage.repair.clock.sleep(250));
  const scan = new HoldingsScan({ ...storage, layouts: storage.repair.layouts });
  const poll = () => vi.waitUntil(() => scan.poll({ sinceMs: 0, isRepeated: false }), { timeout: 30_000 });
  expect((await poll()).trusted).toContain(id);
  await startPositions().compare([id]);
  expect((await poll()).trusted).not.toContain(id);
});

test('only the first bad copy of a block is news for repair', async () => {
  await write('one');
  const [{ address }] = (await (volumes[0] as MemoryVolume).list({ limit: 1 })) as [BlockStat];
  const state = { ...storage, layouts: storage.repair.layouts };
  for (const [at, { id }] of volumes.entries()) expect(await enqueueBadCopy(state, id, address)).toBe(at === 0);
});

test('a copy that waits for repair does not count after a restart', async () => {
  await write('one');
  const reopened = volumes.map((volume) => new KnownDamage().watch(volume));
  const [first] = volumes as [MemoryVolume];
  const [{ address }] = (await first.list({ limit: 1 })) as [BlockStat];
  await enqueueRepairs(storage.kv, [{ ...address, volumes: [first.id] }], 0);
  await startPositions().opened(reopened);
  const stats = await Promise.all(reopened.map((volume) => volume.stat(address)));
  expect(stats.map((stat) => stat?.isDamaged)).toEqual([true, undefined, undefined]);
});

describe('among many volumes', () => {
  let site: SpreadBlocks;

  beforeEach(async () => {
    site = await SpreadBlocks.start();
    storage = site.storage;
    // Only the first volume restarts.
    volumes = site.volumes.slice(0, 1) as MemoryVolume[];
  });

  async function changeRecord(index: number, change: Partial<VolumePosition>): Promise<void> {
    const key = volumePositionKey(site.id(index));
    const { record } = present(await readRecord(storage.kv, volumePositionCodec, key), 'a position');
    await storage.kv.commit({ put: [{ key, value: volumePositionCodec.encode({ ...record, ...change }) }] });
  }

  /** The volume loses all its blocks, and is behind its recorded position. */
  async function restoreFirst(): Promise<void> {
    await startPositions().record();
    await site.erase(0, site.blocksOn(0));
    await changeRecord(0, { position: 1e6 });
  }

  test('a restored one compares only its own partitions, and does not read the objects', async () => {
    await restoreFirst();
    const ranges = vi.spyOn(storage.kv, 'range');
    expect(await site.listedDuring(restart)).toEqual(partitionsOf(site.blocksOn(0)));
    expect(ranges.mock.calls.map(([{ from }]) => from)).not.toContainEqual(allVersions.from);
    expect(await site.queued()).toEqual(namesOf(site.blocksOn(0)));
  });

  test('it reads them if other nodes have restored all other holders of a block', async () => {
    await restoreFirst();
    for (let at = 1; at < site.volumes.length; at++) {
      await site.erase(at, site.blocks);
      await changeRecord(at, { isBehind: true });
    }
    await restart();
    expect(await site.queued()).toEqual(namesOf(site.blocksOn(0)));
  });

  test.each(['later', 'after a restart'])('it reads them %s if the other holders were given up', async (when) => {
    const [block] = site.blocksOn(0) as [BlockAddress];
    const others = [...site.volumes.keys()].filter((at) => at > 0 && site.blocksOn(at).includes(block));
    await restoreFirst();
    for (const at of others) site.registered(at).isOffline = true;
    let positions = await restart();
    // The new holders can get only what the restored volume still has.
    for (const at of others) {
      await setVolumeState(storage.kv, site.id(at), { state: 'lost', reason: 'given up' });
      site.registered(at).entry = { ...site.registered(at).entry, state: 'lost' };
    }
    await site.finishMoves();
    if (when === 'later') await positions.round(signal);
    else positions = await restart();
    expect([positions.restored, positions.missing]).toEqual([[], 0]);
    expect(await site.queued()).toContain(block.name);
  });

  test.each(['later', 'after a restart'])('partitions with a silent holder are compared %s', async (when) => {
    await restoreFirst();
    const shared = site.blocksOn(0).filter((block) => site.blocksOn(1).includes(block));
    for (let at = 2; at < site.volumes.length; at++) await site.erase(at, shared);
    site.registered(1).isOffline = true;
    let positions = await restart();
    expect(await site.queued()).toEqual(namesOf(site.blocksOn(0)).difference(namesOf(shared)));
    expect(await site.listedDuring(() => positions.round(signal))).toEqual(new Set());
    expect(positions.restored).toEqual([site.id(0)]);
    expect(await isTrusted(site.id(0))).toBe(false);
    site.registered(1).isOffline = false;
    if (when === 'later') await positions.round(signal);
    else positions = await restart();
    expect(await isTrusted(site.id(0))).toBe(true);
    expect(await site.queued()).toEqual(namesOf(site.blocksOn(0)));
    expect([positions.restored, positions.missing]).toEqual([[], 0]);
  });

  test.each([
    ['on a disk', 'has ended'],
    ['on a disk', 'is running'],
    ['without a position', 'has ended'],
  ])('one %s that returns offers the blocks that only it has, if their move %s', async (kind, move) => {
    const own = site.blocksOn(0);
    await site.drain(0);
    await site.finishMoves();
    if (move === 'is running') await site.drain(1);
    for (let at = 1; at < site.volumes.length; at++) await site.erase(at, own);
    if (kind !== 'on a disk') Object.defineProperty(volumes[0], 'position', { value: undefined });
    await startPositions().compare([site.id(0)]);
    await restart();
    expect(await site.queued()).toEqual(namesOf(own));
    expect(await site.listedDuring(restart)).toEqual(new Set());
  });

  test.each(['before', 'during'])('a restart compares only what has moved, with a position from %s', async (when) => {
    const before = site.blocksOn(0);
    if (when === 'before') await startPositions().record();
    await site.drain(1);
    if (when === 'during') await startPositions().record();
    const moving = new Set(partitionsMovingTo(storage.repair.layouts.allCached(), new Set([site.id(0)])));
    await site.finishMoves();
    const received = site.blocksOn(0).filter((block) => !before.includes(block));
    await site.erase(0, received);
    const listed = await site.listedDuring(restart);
    expect(received).not.toEqual([]);
    expect(await site.queued()).toEqual(namesOf(received));
    expect(listed).toEqual(partitionsOf(site.blocksOn(0)).intersection(moving));
    expect(listed.size).toBeLessThan(partitionsOf(site.blocksOn(0)).size);
  });

  test('it compares all its partitions if its position has no record of the moves', async () => {
    await site.drain(1);
    await startPositions().record();
    await changeRecord(0, { moving: undefined });
    await site.finishMoves();
    expect(await site.listedDuring(restart)).toEqual(partitionsOf(site.blocksOn(0)));
  });
});
