import { beforeEach, describe, expect, test } from 'vitest';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { copysetNow, damage, goodCopies, putBlock, volumeOf } from '../../../test/support/replicated-blocks.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { withVolumeFaults } from '../volume/faults/faulty-volume.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { repairBlock } from './repair-block.ts';

let storage: MemoryStorage;
let block: BlockAddress;
let copyset: [VolumeId, VolumeId, VolumeId];
let other: VolumeId;

beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 4 });
  await storage.store.createBucket('models');
  block = await putBlock(storage, 'models', 'weights');
  copyset = [...(await copysetNow(storage, block))] as typeof copyset;
  other = storage.registry.all().find(({ entry }) => !copyset.includes(entry.id))?.entry.id as VolumeId;
});

const repair = (options = { verify: true }) => repairBlock(storage.repair, block, options);
const gone = new CopysetError('volume.gone', 'the path leads nowhere');

describe('a repair', () => {
  test('does nothing if all copies are good', async () => {
    expect(await repair()).toEqual({ written: [], unrepaired: [], unchecked: [], bytes: 0 });
  });

  test('replaces missing and damaged copies from the last good one', async () => {
    await deleteBlock(volumeOf(storage, copyset[0]), block);
    damage(storage, copyset[1], block);
    const { written, unrepaired } = await repair();
    expect([written.toSorted(), unrepaired]).toEqual([[copyset[0], copyset[1]].toSorted(), []]);
    expect((await goodCopies(storage, block)).toSorted()).toEqual(copyset.toSorted());
  });

  test('also searches volumes outside the layout', async () => {
    const [id] = copyset;
    const stray = volumeOf(storage, other);
    await repairBlock(storage.repair, block, { verify: true });
    const bytes = await storage.context.blocks.read({ name: block.name, classId: block.classId });
    await stray.put(storage.context.blocks.seal([bytes], block.classId));
    for (const registered of copyset) await deleteBlock(volumeOf(storage, registered), block);
    expect((await repair()).unrepaired).toEqual([]);
    expect(await goodCopies(storage, block)).toContain(id);
  });

  test('does not ask volumes outside the layout if one inside has the block', async () => {
    const schedule = new FaultSchedule({ seed: 1 });
    const openVolume = async (id: VolumeId) =>
      withVolumeFaults(new MemoryVolume({ id, clock: systemClock }), { schedule, clock: systemClock });
    const counted = await startMemoryStorage({ volumes: 6, openVolume });
    await counted.store.createBucket('models');
    const reads = () => schedule.calls.get('read') ?? 0;
    for (const key of ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']) {
      const address = await putBlock(counted, 'models', key);
      const [lacking] = await copysetNow(counted, address);
      await deleteBlock(volumeOf(counted, lacking as VolumeId), address);
      const before = reads();
      await repairBlock(counted.repair, address, { verify: false });
      expect(reads() - before).toBe(1);
    }
  });

  test('never copies damaged data, and reports when no good copy is left', async () => {
    for (const id of copyset) damage(storage, id, block);
    await expect(repair()).rejects.toMatchObject({ code: 'block.unavailable' });
    expect(await goodCopies(storage, block)).toEqual([]);
  });

  test('without verification only adds copies that the volumes do not list', async () => {
    damage(storage, copyset[0], block);
    await deleteBlock(volumeOf(storage, copyset[1]), block);
    expect((await repair({ verify: false })).written).toEqual([copyset[1]]);
    expect((await goodCopies(storage, block)).toSorted()).toEqual([copyset[1], copyset[2]].toSorted());
  });

  test('queues copies that cannot be checked or written now, and repairs the others', async () => {
    volumeOf(storage, copyset[0]).fail(gone);
    await deleteBlock(volumeOf(storage, copyset[1]), block);
    expect(await repair()).toMatchObject({ written: [copyset[1]], unrepaired: [copyset[0]] });
    volumeOf(storage, copyset[0]).fail(undefined);
    await deleteBlock(volumeOf(storage, copyset[1]), block);
    volumeOf(storage, copyset[1]).setCapacity(0);
    expect(await repair()).toMatchObject({ written: [], unrepaired: [copyset[1]] });
  });

  test('protects the copies that it has verified from deletes that were decided before', async () => {
    const volume = volumeOf(storage, copyset[0]);
    const token = await volume.deleteToken();
    await repair();
    expect(await volume.delete(block, { token })).toBe(false);
  });

  test('queues the copy of a closed volume', async () => {
    const registered = storage.registry.get(copyset[2]);
    if (registered !== undefined) registered.volume = undefined;
    expect((await repair()).unrepaired).toEqual([copyset[2]]);
  });
});
