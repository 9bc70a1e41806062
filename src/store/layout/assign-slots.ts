/**
 * The planner chooses a set of volumes for each partition. In a coded class it also matters which slot each of them
 * has, because a volume that changes its slot has none of the fragments that it needs.
 *
 * 1. A volume that stays in a partition keeps its slot.
 * 2. A volume that returns gets its earlier slot, if that is free.
 * 3. Other volumes fill the free slots. What remains are holes.
 */
import { assert } from '../../base/assert.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type ClassLayout, type Copyset, codedLayout, type Slot } from './layout.ts';

/** Returns the slots of a new partition. */
export function firstSlots(members: Copyset, count: number): Slot[] {
  return Array.from({ length: count }, (_, index) => ({ volume: members[index], earlier: [] }));
}

/** Returns the slots of a partition whose volumes are now `members`. `usable` has all volumes of the class. */
export function nextSlots(before: readonly Slot[], members: Copyset, usable: ReadonlySet<VolumeId>): Slot[] {
  const unplaced = new Set(members);
  const take = (candidates: readonly (VolumeId | undefined)[]) =>
    candidates.find((id) => id !== undefined && unplaced.delete(id));
  const volumes = before.map(({ volume }) => take([volume]));
  for (const [index, slot] of before.entries()) volumes[index] ??= take(formerVolumes(slot));
  // Old holes are filled last, because the fragments of a volume that is leaving can still be copied.
  for (const [index, slot] of before.entries()) if (slot.volume !== undefined) volumes[index] ??= take(members);
  for (const index of before.keys()) volumes[index] ??= take(members);
  assert(unplaced.size === 0, 'every volume of a copyset has a slot');
  return before.map((slot, index) => handOver(slot, volumes[index], usable));
}

function handOver(slot: Slot, volume: VolumeId | undefined, usable: ReadonlySet<VolumeId>): Slot {
  const earlier = [slot.volume, ...slot.earlier].filter((holder) => holder !== volume);
  const vacatedBy = [slot.volume, slot.vacatedBy].find((id) => id !== undefined && !usable.has(id));
  return vacatedBy === undefined ? { volume, earlier } : { volume, earlier, vacatedBy };
}

function formerVolumes({ earlier, vacatedBy }: Slot): VolumeId[] {
  return [...earlier, vacatedBy].filter((id) => id !== undefined);
}

/**
 * Returns the layout from which planning starts: the volumes that had left the class and are usable again are back in
 * their slots. The planner changes as little as it can, so they mostly stay there.
 */
export function withReturnedVolumes(layout: ClassLayout, usable: ReadonlySet<VolumeId>): ClassLayout {
  if (layout.coded === undefined) return layout;
  const returned = usable.difference(new Set(layout.copysets.flat()));
  const slots = layout.coded.slots.map((row) => {
    const unplaced = new Set(returned);
    return row.map((slot) => {
      const volume = formerVolumes(slot).find((id) => unplaced.delete(id));
      return volume === undefined ? slot : handOver(slot, volume, usable);
    });
  });
  return codedLayout(layout, { ...layout.coded, slots });
}
