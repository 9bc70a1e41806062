/** Moves and repairs that meet deletes, layout changes and each other in the worst order. */
import { beforeEach, describe, expect, test } from 'vitest';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { copysetNow, damage, goodCopies, putBlock, volumeOf } from '../../../test/support/replicated-blocks.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { partitionOf } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { changePlacement, readLayout } from '../catalog/placement.ts';
import { dequeueRepair, enqueueRepairs, findRepair, scanRepairQueue } from '../catalog/repair-queue.ts';
import { type ClassLayout, type Copyset, withoutMoving } from '../layout/layout.ts';
import { withPrevious } from '../layout/plan-layout.ts';
import { WriteSession } from '../object/content/write-session.ts';
import { Layouts } from './layouts.ts';
import { movePartitions } from './move-partitions.ts';
import { processRepairQueue } from './repair-queued.ts';

const classId = 3;
const gone = new CopysetError('volume.gone', 'the path leads nowhere');
const noRest = async () => undefined;

let storage: MemoryStorage;
let block: BlockAddress;
/** The block begins on the first three of these volumes. */
let [a, b, c, d] = [] as unknown as [VolumeId, VolumeId, VolumeId, VolumeId];

beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 4 });
  await storage.store.createBucket('models');
  block = await putBlock(storage, 'models', 'weights');
  [a, b, c] = (await copysetNow(storage, block)) as [VolumeId, VolumeId, VolumeId];
  [d] = storage.registry.others([a, b, c]) as [VolumeId];
});

async function changeLayout(change: (layout: ClassLayout) => ClassLayout): Promise<void> {
  const before = await readLayout(storage.kv, classId);
  if (before === undefined) throw new Error('there is no layout');
  await changePlacement(storage.kv, { volumes: [], layouts: [{ before, after: change(before.record) }] });
  await storage.repair.layouts.refresh(classId);
}

/** Plans a layout in which only the block's partition has another copyset. */
function moveTo(copyset: Copyset): Promise<void> {
  return changeLayout((previous) => {
    const { plannedEpoch: _, copysets, partitions, ...rest } = previous;
    const table = { copysets: [...copysets, copyset], partitions: partitions.with(partition(), copysets.length) };
    return withPrevious({ ...rest, ...table }, { ...rest, volumes: [], previous, epoch: previous.epoch + 1 });
  });
}

const partition = () => partitionOf(block.name);
const move = () => movePartitions(storage.repair, noRest);
const isMoving = async () => (await storage.repair.layouts.refresh(classId)).moving.has(partition());
const lacking = async () => (await findRepair(storage.kv, block))?.volumes.toSorted();
const enqueue = (...volumes: VolumeId[]) => enqueueRepairs(storage.kv, [{ ...block, volumes }], 1);
const copyTo = async (id: VolumeId) =>
  volumeOf(storage, id).put(storage.context.blocks.seal([await storage.context.blocks.read(block)], classId));

describe('a move', () => {
  test.each([
    { others: 'need no new copy', isOtherMissing: false },
    { others: 'need a new copy', isOtherMissing: true },
  ])('fences a copy that it finds, if the other volumes $others', async ({ isOtherMissing }) => {
    await copyTo(d);
    const token = await volumeOf(storage, d).deleteToken();
    if (isOtherMissing) await deleteBlock(volumeOf(storage, b), block);
    await moveTo([a, b, d]);
    await move();
    expect(await isMoving()).toBe(false);
    await volumeOf(storage, d).delete(block, { token });
    expect(await goodCopies(storage, block)).toEqual(expect.arrayContaining([a, b, d]));
  });

  test('that was paused does not end a later move between the same volumes', async () => {
    await moveTo([a, b, d]);
    let isPaused = false;
    await movePartitions(storage.repair, async () => {
      if (isPaused) return;
      isPaused = true;
      await move();
      await moveTo([a, b, c]);
      await move();
      await deleteBlock(volumeOf(storage, d), block); // A scrub removes the copy outside the copyset.
      await moveTo([a, b, d]);
    });
    expect([isPaused, await isMoving()]).toEqual([true, true]);
    await move();
    expect([await isMoving(), await goodCopies(storage, block)]).toEqual([false, expect.arrayContaining([a, b, d])]);
  });

  test('ends although another node has ended other moves meanwhile', async () => {
    await moveTo([a, b, d]);
    await movePartitions(storage.repair, () => changeLayout((layout) => withoutMoving(layout, new Set())));
    expect(await isMoving()).toBe(false);
  });
});

describe('the entry of a block in the repair queue', () => {
  test('keeps all volumes that were reported, in one call, one after the other or at once', async () => {
    await enqueueRepairs(
      storage.kv,
      [a, b].map((id) => ({ ...block, volumes: [id] })),
      1,
    );
    expect(await lacking()).toEqual([a, b].toSorted());
    await Promise.all([enqueue(c), enqueue(d)]);
    expect(await lacking()).toEqual([a, b, c, d].toSorted());
  });

  test('keeps a damaged copy that was found during a write that missed another volume', async () => {
    volumeOf(storage, c).fail(gone);
    const session = new WriteSession(storage.context, { classId, quorum: 2 });
    await session.write([await storage.context.blocks.read(block)]);
    await enqueue(a);
    await session.commit(async () => undefined);
    expect(await lacking()).toEqual([a, c].toSorted());
  });

  test('is not removed by a repair that began before the same report came again', async () => {
    await enqueue(a);
    const [entry] = await Array.fromAsync(scanRepairQueue(storage.kv));
    await enqueue(a);
    expect(entry && (await dequeueRepair(storage.kv, entry))).toBe(false);
  });

  test('loses the volumes that a repair has restored, and gets those that it could not restore', async () => {
    await deleteBlock(volumeOf(storage, a), block);
    await deleteBlock(volumeOf(storage, b), block);
    volumeOf(storage, b).setCapacity(0);
    await enqueue(a);
    await processRepairQueue(storage.repair, noRest);
    expect(await lacking()).toEqual([b]);
  });

  test('keeps a volume that does not answer', async () => {
    damage(storage, a, block);
    volumeOf(storage, b).fail(gone);
    await enqueue(a, b);
    await processRepairQueue(storage.repair, noRest);
    expect(await lacking()).toEqual([b]);
  });

  test('is repaired in the current copyset by a node that knows only an earlier layout', async () => {
    const layouts = new Layouts(storage.kv);
    await layouts.current(classId);
    await moveTo([a, b, d]);
    await move();
    await deleteBlock(volumeOf(storage, d), block);
    await enqueue(d);
    await processRepairQueue({ ...storage.repair, layouts }, noRest);
    expect([await lacking(), await goodCopies(storage, block)]).toEqual([undefined, expect.arrayContaining([d])]);
  });
});
