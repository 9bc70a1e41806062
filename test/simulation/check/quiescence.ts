/**
 * Checks that an idle store without faults has nothing left to repair and nothing to delete. It computes the needed
 * blocks from the records and asks each volume what it stores.
 */

import { present } from '../../../src/base/assert.ts';
import type { BlockAddress } from '../../../src/contracts/storage/block-address.ts';
import type { VolumeId } from '../../../src/contracts/storage/ids.ts';
import { allCursors, cursorCodec } from '../../../src/store/catalog/positions.ts';
import { allTrash, trashCodec } from '../../../src/store/catalog/records/trash.ts';
import { allRepairs, repairCodec } from '../../../src/store/catalog/repair-queue.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import { allParts, partCodec } from '../../../src/store/catalog/uploads.ts';
import { copysetOf } from '../../../src/store/layout/layout.ts';
import { wanted } from '../../../src/store/replica/core/wanted.ts';
import { readWholeBlock } from '../../../src/store/volume/read-block.ts';
import type { BlockStat } from '../../../src/store/volume/volume.ts';
import { graceMs, type Life } from '../life.ts';
import { Violation } from '../model/violation.ts';
import { buckets } from '../workload/contents.ts';
import type { World } from '../world.ts';
import { neededBlocks } from './needed-blocks.ts';
import { untilSettled } from './settled.ts';
import { verifyObjects } from './verify-objects.ts';

export async function checkQuiescence(world: World): Promise<void> {
  await untilSettled(world);
  const life = await world.life;
  await checkPlaced(life);
  await abortUploads(life);
  await world.clock.sleep(graceMs);
  await life.scrub();
  await untilSettled(world);
  for (let collection = 1; collection <= 2; collection++) {
    await world.clock.sleep(graceMs);
    await life.collect();
  }
  await checkPlaced(life);
  await checkNothingElse(life);
  await verifyObjects(world);
}

/**
 * Checks that all copies of every needed block are intact, where the layout places them, and in different failure
 * domains.
 */
async function checkPlaced(life: Life): Promise<void> {
  const { storage } = life;
  for (const block of await neededBlocks(life)) {
    const { name, classId } = block;
    const layout = await storage.layouts.refresh(classId);
    const copyset = copysetOf(layout, name);
    const domains = new Set(copyset.map((id) => storage.registry.domainOf(id)));
    if (domains.size < layout.copies)
      throw new Violation(`block ${name} has ${domains.size} domains of ${layout.copies}`);
    for (const { volume, address } of wanted(layout, name))
      await checkCopy(life, address, present(volume, 'the volume of a slot'));
  }
}

async function checkCopy({ storage }: Life, address: BlockAddress, id: VolumeId): Promise<void> {
  const { name, classId } = address;
  const volume = storage.registry.volume(id);
  if (volume === undefined) throw new Violation(`volume ${id}, where block ${name} belongs, is not open`);
  try {
    await readWholeBlock(volume, address);
  } catch (error) {
    throw new Violation(`block ${name} of class ${classId} has no good copy on volume ${id}: ${String(error)}`, {
      cause: error,
    });
  }
}

async function abortUploads({ uncached }: Life): Promise<void> {
  for (const { name } of buckets) {
    const { uploads } = await uncached.listUploads(name, { prefix: '', delimiter: '', after: undefined, limit: 1000 });
    for (const { id, key } of uploads) await uncached.abortUpload({ bucket: name, key, id });
  }
}

/** Checks that no volume has other blocks, and that no records of unfinished work are left. */
async function checkNothingElse(life: Life): Promise<void> {
  const { storage } = life;
  const { kv } = storage.repair;
  const needed = new Set((await neededBlocks(life)).map(({ name, classId }) => `${classId} ${name}`));
  for (const { entry, volume } of storage.registry.holding()) {
    const stats: readonly BlockStat[] = (await volume?.list({ limit: 100_000 })) ?? [];
    for (const { address } of stats) {
      const layout = await storage.layouts.refresh(address.classId);
      const isNeeded = needed.has(`${address.classId} ${address.name}`);
      if (!isNeeded) throw new Violation(`volume ${entry.id} keeps block ${address.name}, which nobody needs`);
      const slot = wanted(layout, address.name).find((each) => each.volume === entry.id);
      if (slot?.address.fragment !== address.fragment)
        throw new Violation(`volume ${entry.id} keeps a copy of block ${address.name} beyond those of the layout`);
    }
  }
  const left = {
    repairs: (await collectRecords(kv, repairCodec, allRepairs)).length,
    trash: (await collectRecords(kv, trashCodec, allTrash)).length,
    cursors: (await collectRecords(kv, cursorCodec, allCursors)).length,
    parts: (await collectRecords(kv, partCodec, allParts)).length,
  };
  for (const [what, count] of Object.entries(left)) if (count > 0) throw new Violation(`${count} ${what} are left`);
}
