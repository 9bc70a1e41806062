import { describe, expect, onTestFinished, test } from 'vitest';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { putBlock } from '../../../test/support/replicated-blocks.ts';
import { present } from '../../base/assert.ts';
import { systemClock } from '../../base/clock.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { readWholeFile, replaceFile } from '../disk/disk.ts';
import { MemoryDisk } from '../disk/memory/memory-disk.ts';
import { processRepairQueue } from '../replica/repair-queued.ts';
import { createFileVolume, openFileVolume } from '../volume/file/open-file-volume.ts';
import { segmentPath, sidecarPath } from '../volume/file/paths.ts';
import { watchPauseMs } from '../volume/file/segment-watch.ts';
import { storeId } from '../volume/file/trial.conformance.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { readWholeBlock } from '../volume/read-block.ts';
import { VolumePositions } from './volume-positions.ts';

const { signal } = new AbortController();

/** Stores nine blocks on two volumes. The first volume has them in three segments. */
async function start() {
  let [disk, nowMs] = [new MemoryDisk(), 0];
  const clock = { ...systemClock, monotonicMs: () => nowMs };
  const open = () => openFileVolume({ disk, storeId, clock, limits: { segmentBytes: 1300, minGarbageBytes: 1e6 } });
  const storage = await startMemoryStorage({
    volumes: 2,
    bucketDefaults: { copies: 2, writeQuorum: 2 },
    openVolume: async (volumeId, index) => {
      if (index > 0) return new MemoryVolume({ id: volumeId, clock });
      await createFileVolume({ disk, storeId, volumeId, clock, random: seededRandom(1) });
      return open();
    },
  });
  const registered = present(
    storage.registry.all().find(({ volume }) => volume?.contents),
    'a volume in files',
  );
  const volume = () => present(registered.volume, 'an open volume');
  onTestFinished(() => volume().close());
  await storage.store.createBucket('models');
  const blocks: BlockAddress[] = [];
  for (let at = 0; at < 9; at++) blocks.push(await putBlock(storage, 'models', `${at}`));
  const deps = { catalog: { journals: () => [] }, log: silentLog, onMissing: () => undefined };
  const newPositions = () => new VolumePositions({ ...deps, storage: { ...storage, layouts: storage.repair.layouts } });
  let positions = newPositions();
  await positions.record();
  const restart = async () => {
    disk = disk.crash();
    registered.volume = await open();
    positions = newPositions();
    await positions.opened(storage.registry.local());
  };
  const watch = () => {
    nowMs += watchPauseMs;
    return volume().check();
  };
  const expectRepair = async () => {
    expect(positions.restored).toEqual([volume().id]);
    await positions.round(signal);
    expect([positions.restored, positions.missing]).toEqual([[], 0]);
    await processRepairQueue(storage.repair, async () => undefined);
    for (const block of blocks) await readWholeBlock(volume(), block);
  };
  return {
    storage,
    blocks,
    volume,
    restart,
    watch,
    expectRepair,
    newPositions,
    disk: () => disk,
    positions: () => positions,
  };
}

const harms = {
  deleted: (disk, path) => disk.remove(path),
  emptied: async (disk, path) => (await disk.open(path, 'write')).truncate(0),
  truncated: async (disk, path) => (await disk.open(path, 'write')).truncate(100),
  'replaced by an older version': async (disk, path) =>
    replaceFile(disk, path, present(await readWholeFile(disk, path), path).subarray(0, 448)),
} satisfies Record<string, (disk: MemoryDisk, path: string) => Promise<void>>;

describe.each(Object.entries(harms))('a segment that is %s', (_, harm) => {
  test.each([1, 2, 3])('is repaired at the start, even if that is interrupted (number %i)', async (segment) => {
    const site = await start();
    await harm(site.disk(), segmentPath(segment));
    await site.restart();
    for (const key of 'abcd') await putBlock(site.storage, 'models', key);
    await site.positions().record();
    await site.restart();
    await site.expectRepair();
    await site.restart();
    expect(site.positions().restored).toEqual([]);
  });

  test.each([
    [1, 'goes on'],
    [2, 'restarts'],
    [3, 'goes on'],
  ])('is noticed without a read (number %i), and repaired if the server %s', async (segment, server) => {
    const site = await start();
    await harm(site.disk(), segmentPath(segment));
    await site.watch();
    await expect.poll(() => site.positions().restored, { interval: 1 }).toHaveLength(1);
    await site.positions().record();
    if (server === 'restarts') await site.restart();
    await site.expectRepair();
  });
});

test('a frame that is zeroed in a segment without a sidecar is repaired at the start', async () => {
  const site = await start();
  await site.disk().remove(sidecarPath(3));
  site.disk().corrupt(segmentPath(3), 0, new Uint8Array(200));
  await site.restart();
  await site.expectRepair();
});

test('neither damaged sidecars nor the puts and deletes before a crash count as a loss', async () => {
  const site = await start();
  await putBlock(site.storage, 'models', 'later');
  await deleteBlock(site.volume(), site.blocks[0] as BlockAddress);
  await harms.deleted(site.disk(), sidecarPath(1));
  await harms.truncated(site.disk(), sidecarPath(2));
  await site.restart();
  expect(site.positions().restored).toEqual([]);
});

test.each([0, 1])('a volume that stays open is not distrusted for its deletes, after %i starts', async (starts) => {
  const site = await start();
  if (starts > 0) await site.restart();
  await deleteBlock(site.volume(), present(site.blocks[0], 'a block'));
  await site.positions().opened([site.volume()]);
  expect(site.positions().restored).toEqual([]);
});

test('the next run distrusts a volume that stays open only until its loss was compared', async () => {
  const site = await start();
  await harms.deleted(site.disk(), segmentPath(1));
  await site.watch();
  await expect.poll(() => site.newPositions().restored, { interval: 1 }).toHaveLength(1);
  await site.expectRepair();
  expect(site.newPositions().restored).toEqual([]);
});
