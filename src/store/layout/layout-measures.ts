/** Measures of a layout, for tests: movement, balance, scatter width. */
import { partitionCount } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { keptPlacement } from './adjust-placement.ts';
import { type ClassLayout, type Copyset, copysetOfPartition, type LayoutVolume } from './layout.ts';
import { hole } from './placement.ts';
import { planningInput } from './planning-input.ts';

export type Movement = {
  /** The number of (partition, slot) pairs whose volume did not store the partition before. */
  readonly pairs: number;
  readonly partitions: number;
  /** The number of moved pairs that each volume receives. */
  readonly into: ReadonlyMap<VolumeId, number>;
};

export type VolumeBalance = {
  /** The number of (partition, slot) pairs on the volume. */
  readonly pairs: number;
  /** The number of pairs that the volume should have according to its weight, as far as the failure domains allow. */
  readonly share: number;
};

export function movementOf(before: ClassLayout, after: ClassLayout): Movement {
  const arrivals = copysetByPartition(after).map((copyset, partition) => {
    const old = copysetOfPartition(before, partition);
    return copyset.filter((volume) => !old.includes(volume));
  });
  const into = countOf(arrivals.flat());
  return { pairs: arrivals.flat().length, partitions: arrivals.filter((volumes) => volumes.length > 0).length, into };
}

/**
 * Returns a lower bound for the number of pairs that any valid, balanced layout of these volumes must move, starting
 * from `before`. It is the largest of three bounds:
 * - Every volume must receive the pairs that it lacks to reach its share.
 * - Every slot whose volume is gone or no longer fits must be filled.
 * - A volume cannot fill an empty slot in a copyset to which it already belongs. If too few other slots are empty, it
 *   must take occupied slots, in addition to the empty slots that must be filled.
 */
export function movementLowerBound(before: ClassLayout, volumes: readonly LayoutVolume[]): number {
  const input = planningInput(before.copies, volumes, before);
  const held = countOf(input.before.flat());
  const missing = input.shares.map((share, volume) => Math.max(share - (held.get(volume) ?? 0), 0));
  const open = input.before.filter((slots) => slots.includes(hole));
  const beyond = missing.map((pairs, volume) => pairs - open.filter((slots) => !slots.includes(volume)).length);
  const kept = keptPlacement(input);
  const unfit = [...kept.slots.keys()].map((partition) => kept.holes(partition).length);
  return Math.max(sum(missing), sum(unfit), (held.get(hole) ?? 0) + sum(beyond.map((pairs) => Math.max(pairs, 0))));
}

/** Returns the balance of every volume that has weight or data. A volume without weight has a share of zero. */
export function balanceOf(layout: ClassLayout, volumes: readonly LayoutVolume[]): ReadonlyMap<VolumeId, VolumeBalance> {
  const held = countOf(copysetByPartition(layout).flat());
  const input = planningInput(layout.copies, volumes, layout);
  const shares = new Map(input.volumes.map(({ id }, index) => [id, input.shares[index] as number]));
  const ids = new Set([...shares.keys(), ...held.keys()]);
  return new Map([...ids].map((id) => [id, { pairs: held.get(id) ?? 0, share: shares.get(id) ?? 0 }]));
}

/**
 * Returns the scatter width of each volume, which is the number of other volumes that are in a copyset with it. Those
 * volumes take part in its repair, and losing them at the same time can lose data.
 */
export function scatterWidths({ copysets }: ClassLayout): ReadonlyMap<VolumeId, number> {
  const partnersOf = (volume: VolumeId) => new Set(copysets.filter((copyset) => copyset.includes(volume)).flat());
  return new Map(copysets.flat().map((volume) => [volume, partnersOf(volume).size - 1]));
}

function copysetByPartition(layout: ClassLayout): Copyset[] {
  return Array.from({ length: partitionCount }, (_, partition) => copysetOfPartition(layout, partition));
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

function countOf<T>(items: readonly T[]): ReadonlyMap<T, number> {
  const counts = new Map<T, number>();
  for (const item of items) counts.set(item, (counts.get(item) ?? 0) + 1);
  return counts;
}
