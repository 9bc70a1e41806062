/**
 * Checks that every missing copy has an entry in the repair queue or belongs to a partition that is being moved;
 * otherwise nobody would ever restore it. Clients continue to write, so each finding is checked twice.
 */

import { partitionOf } from '../../../src/contracts/storage/block-name.ts';
import type { VolumeId } from '../../../src/contracts/storage/ids.ts';
import { repairKey } from '../../../src/store/catalog/repair-queue.ts';
import { wanted } from '../../../src/store/replica/core/wanted.ts';
import type { Life } from '../life.ts';
import { Violation } from '../model/violation.ts';
import type { World } from '../world.ts';
import { type Needed, neededBlocks } from './needed-blocks.ts';

/** Call this while there are no faults. Volumes of the impaired device are skipped, because they still need a scrub. */
export async function checkMissingCopies(world: World): Promise<void> {
  const life = await world.life;
  for (const block of await neededBlocks(life)) {
    for (const id of await lackingOn(world, life, block)) await checkMissingCopiesOn(world, life, { block, id });
  }
}

async function checkMissingCopiesOn(
  world: World,
  life: Life,
  { block, id }: { readonly block: Needed; readonly id: VolumeId },
): Promise<void> {
  if ((await life.kv.get(repairKey(block))) !== undefined) return;
  if (!(await lackingOn(world, life, block)).includes(id)) return; // it was repaired in the meantime
  const isNeeded = (await neededBlocks(life)).some(
    ({ name, classId }) => name === block.name && classId === block.classId,
  );
  if (isNeeded && (await life.kv.get(repairKey(block))) === undefined)
    throw new Violation(
      `block ${block.name} of class ${block.classId} is not on volume ${id}, without a queued repair`,
    );
}

/** Members of the copyset that lack the block, unless the partition is being moved. */
async function lackingOn(world: World, life: Life, { name, classId }: Needed): Promise<VolumeId[]> {
  const { layouts, registry } = life.storage;
  const layout = await layouts.refresh(classId);
  if (layout.moving.has(partitionOf(name))) return [];
  const spared = world.machine.slots.filter(({ device }) => device === world.impaired).map(({ id }) => id);
  const lacking: VolumeId[] = [];
  for (const { volume: id, address } of wanted(layout, name)) {
    if (id === undefined) continue;
    const volume = registry.volume(id);
    if (volume === undefined || spared.includes(id)) continue;
    if ((await volume.stat(address)) === undefined) lacking.push(id);
  }
  return lacking;
}
