import { beforeEach, describe, expect, test } from 'vitest';
import { findMissing, removeAllExtras } from '../../../test/support/compare-copies.ts';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { copysetNow, damage, goodCopies, putBlock, volumeOf } from '../../../test/support/replicated-blocks.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { countQueuedRepairs } from '../catalog/repair-queue.ts';
import { setVolumeState } from './change-volumes.ts';
import { movePartitions } from './move-partitions.ts';
import { processRepairQueue } from './repair-queued.ts';
import { scrubVolume } from './scrub.ts';

const graceMs = 60_000;
const noRest = async () => undefined;

let time: SimTime;
let storage: MemoryStorage;
let block: BlockAddress;
let copyset: readonly VolumeId[];

/** Time advances only when a test says so. */
function inTime<T>(work: Promise<T>): Promise<T> {
  return time.run(work, 10 * graceMs, 'a test of scrubbing');
}

beforeEach(async () => {
  time = new SimTime();
  await inTime(
    (async () => {
      storage = await startMemoryStorage({ volumes: 4, clock: time.clock(), graceMs });
      await storage.store.createBucket('models');
      block = await putBlock(storage, 'models', 'weights');
      copyset = await copysetNow(storage, block);
    })(),
  );
});

async function scrubAll() {
  const volumes = storage.registry.all().flatMap(({ volume }) => volume ?? []);
  const reports = await Promise.all(volumes.map((volume) => scrubVolume(storage.repair, volume, noRest)));
  return reports.flatMap(({ findings }) => findings);
}

describe('a scrub of the volumes', () => {
  test('finds nothing in a healthy store', () =>
    inTime(
      (async () => {
        expect(await scrubAll()).toEqual([]);
        expect(await findMissing(storage.repair)).toEqual([]);
        expect(await countQueuedRepairs(storage.kv)).toBe(0);
      })(),
    ));

  test('reports every damaged copy and queues its repair', () =>
    inTime(
      (async () => {
        const bad = copyset.slice(0, 2);
        for (const id of bad) damage(storage, id, block);
        expect((await scrubAll()).map(({ volume }) => volume).toSorted()).toEqual(bad.toSorted());
        await processRepairQueue(storage.repair, noRest);
        expect((await goodCopies(storage, block)).toSorted()).toEqual(copyset.toSorted());
        expect(await countQueuedRepairs(storage.kv)).toBe(0);
      })(),
    ));

  test('reports that a volume became unavailable, but no damage', () =>
    inTime(
      (async () => {
        const volume = volumeOf(storage, copyset[0] as VolumeId);
        volume.fail(new CopysetError('volume.gone', 'the path leads nowhere'));
        expect(await scrubVolume(storage.repair, volume, noRest)).toEqual({
          findings: [],
          cutShort: 'the path leads nowhere',
        });
        expect(await countQueuedRepairs(storage.kv)).toBe(0);
      })(),
    ));
});

describe('a comparison with the layout', () => {
  test('finds a missing copy', () =>
    inTime(
      (async () => {
        const [id] = copyset as [VolumeId];
        await deleteBlock(volumeOf(storage, id), block);
        expect(await findMissing(storage.repair)).toEqual([{ ...block, volumes: [id] }]);
      })(),
    ));

  /** Creates a copy outside the layout: its partition moved away from a drained volume. */
  async function leaveExtra(): Promise<VolumeId> {
    const [id] = copyset as [VolumeId];
    await setVolumeState(storage.kv, id, { state: 'draining', reason: 'asked for' });
    await movePartitions(storage.repair, noRest);
    expect(await copysetNow(storage, block)).not.toContain(id);
    return id;
  }

  test('deletes a copy outside the layout only after the delay', () =>
    inTime(
      (async () => {
        const id = await leaveExtra();
        await removeAllExtras(storage.repair);
        expect(await goodCopies(storage, block)).toContain(id);
        await storage.repair.clock.sleep(graceMs);
        await removeAllExtras(storage.repair);
        expect(await goodCopies(storage, block)).toHaveLength(3);
        expect(await goodCopies(storage, block)).not.toContain(id);
      })(),
    ));

  test('keeps it while a copy inside the layout is bad', () =>
    inTime(
      (async () => {
        const id = await leaveExtra();
        await storage.repair.clock.sleep(graceMs);
        const now = await copysetNow(storage, block);
        for (const registered of now) damage(storage, registered, block);
        volumeOf(storage, now[0] as VolumeId).setCapacity(0);
        await removeAllExtras(storage.repair);
        expect(await goodCopies(storage, block)).toContain(id);
      })(),
    ));

  test('ignores moving partitions', () =>
    inTime(
      (async () => {
        const [id] = copyset as [VolumeId];
        await setVolumeState(storage.kv, id, { state: 'draining', reason: 'asked for' });
        await storage.repair.layouts.refresh(block.classId);
        await storage.repair.clock.sleep(graceMs);
        await removeAllExtras(storage.repair);
        expect(await findMissing(storage.repair)).toEqual([]);
        expect(await goodCopies(storage, block)).toHaveLength(3);
      })(),
    ));
});
