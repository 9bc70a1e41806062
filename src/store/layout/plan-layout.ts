/**
 * Computes the table that maps partitions to copysets. The computation is pure and deterministic. Because the layout
 * determines where the data is, the same volumes must give the same layout in every process and release. Golden vectors
 * test this.
 *
 * The goals, in order of priority:
 * 1. Spread each copyset evenly over as many failure domains as possible (spread-tree.ts).
 * 2. Give each volume a share of the data that is proportional to its weight (planning-input.ts).
 * 3. Move as little data as possible from the previous layout.
 * 4. Use many different copysets, so that many volumes take part in a repair.
 */

import { assert } from '../../base/assert.ts';
import { type Random, seededRandom, shuffled } from '../../base/random.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import { partitionCount } from '../../contracts/storage/block-name.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { adjustPlacement } from './adjust-placement.ts';
import { firstSlots, nextSlots, withReturnedVolumes } from './assign-slots.ts';
import {
  type ClassLayout,
  type Copyset,
  codedLayout,
  copysetOfPartition,
  type LayoutVolume,
  type PlacementRule,
  slotsOfPartition,
  tableOf,
} from './layout.ts';
import { codedPlanningInput, type PlanningInput, planningInput } from './planning-input.ts';
import type { SpreadTree } from './spread-tree.ts';

export type PlanLayoutInput = {
  readonly classId: ClassId;
  /** For a coded class, this is k+m. */
  readonly copies: number;
  /** The kind of disks that a coded class records. The caller passes only volumes of that kind. */
  readonly kind?: string | undefined;
  /** The placement rule. The default is the rule of `previous`. */
  readonly rule?: PlacementRule | undefined;
  /** The volumes, in any order. The caller leaves out draining volumes. A volume with weight zero gets no data. */
  readonly volumes: readonly LayoutVolume[];
  readonly previous?: ClassLayout;
  /** Must be greater than the previous epoch. */
  readonly epoch: number;
};

/** Plans a layout. If there are fewer volumes than copies, the copysets are shorter. */
export function planLayout(input: PlanLayoutInput): ClassLayout {
  const { classId, copies, previous, epoch, rule = previous?.rule } = input;
  assert(
    previous === undefined || (previous.copies === copies && previous.epoch < epoch),
    'a later layout of one class',
  );
  const start = previous && withReturnedVolumes(previous, usableIds(input));
  const known = isCodedClass(classId)
    ? codedPlanningInput(copies, input.volumes, start)
    : planningInput(copies, input.volumes, start, rule);
  const rows = start === undefined ? firstPlacement(known, seededRandom(classId)) : placeAgain(known, start);
  const table = tableOf(rows.map((row) => row.map((index) => (known.volumes[index] as LayoutVolume).id)));
  const ruled = rule === undefined ? {} : { rule };
  return withPrevious({ classId, copies, ...ruled, epoch, ...table, moving: new Map() }, input);
}

/** Returns the copysets of `planned` as the successor of `previous`, with the moves that lead there. */
export function withPrevious(planned: ClassLayout, input: PlanLayoutInput): ClassLayout {
  if (isCodedClass(planned.classId)) return withSlots(planned, input);
  const { previous, epoch } = input;
  return { ...planned, epoch, moving: previous === undefined ? new Map() : movingFrom(previous, planned) };
}

function withSlots(planned: ClassLayout, input: PlanLayoutInput): ClassLayout {
  const { classId, copies, epoch, previous, kind = previous?.coded?.kind } = input;
  const usable = usableIds(input);
  const slots = Array.from({ length: partitionCount }, (_, partition) => {
    const members = copysetOfPartition(planned, partition);
    if (previous === undefined) return firstSlots(members, copies);
    return nextSlots(slotsOfPartition(previous, partition), members, usable);
  });
  return codedLayout({ classId, epoch }, { kind, slots });
}

function usableIds({ volumes }: PlanLayoutInput): Set<VolumeId> {
  return new Set(volumes.filter(({ weight }) => weight > 0).map(({ id }) => id));
}

function placeAgain(input: PlanningInput, previous: ClassLayout): readonly (readonly number[])[] {
  const { volumes } = input;
  const hasData = (partition: number, volume: number) =>
    placesOf(previous, partition).includes((volumes[volume] as LayoutVolume).id);
  return adjustPlacement({ ...input, hasData });
}

/**
 * Returns the volumes from which each partition is moving. A partition whose copyset changes may have data on its
 * previous copyset and, if an earlier move is unfinished, on the copysets before that. A partition whose copyset stays
 * the same continues any unfinished move.
 */
function movingFrom(previous: ClassLayout, next: ClassLayout): ReadonlyMap<number, Copyset> {
  const moving = new Map(previous.moving);
  for (let partition = 0; partition < partitionCount; partition++) {
    const old = copysetOfPartition(previous, partition);
    if (old.join() === copysetOfPartition(next, partition).join()) continue;
    moving.set(partition, placesOf(previous, partition));
  }
  return moving;
}

/** Returns the volumes that may have data of the partition, as `holdersOf` does for a block. */
function placesOf(layout: ClassLayout, partition: number): Copyset {
  const current = copysetOfPartition(layout, partition);
  const before = layout.moving.get(partition) ?? [];
  return [...current, ...before.filter((volume) => !current.includes(volume))];
}

/**
 * Creates the first layout and returns the members of each partition by slot. Each partition takes an equal portion of
 * what is left of every volume's share. The portions are rounded to 0 or 1 by systematic sampling, along a random order
 * in which volumes of the same domain are adjacent. As a result, every volume gets exactly its share, and every set of
 * members is a valid copyset.
 */
function firstPlacement({ tree, shares }: PlanningInput, random: Random): number[][] {
  const placed: number[][] = [];
  const left = [...shares];
  for (let open = partitionCount; open > 0; open--) {
    const order = siblingOrder(tree, random);
    const members = chooseVolumes(order, left, { open, phase: random.integer(open) });
    for (const volume of members) left[volume] = (left[volume] as number) - 1;
    placed.push(slotOrder(members));
  }
  return placed;
}

/** A random order in which volumes of the same group are adjacent. */
function siblingOrder(tree: SpreadTree, random: Random): number[] {
  const rank = shuffled(random, [...tree.groups.keys()]);
  const order = shuffled(random, [...tree.paths.keys()]);
  const rankAt = (volume: number, depth: number) => rank[tree.paths[volume]?.[depth] as number] as number;
  for (let depth = (tree.paths[0]?.length ?? 0) - 1; depth > 0; depth--) {
    // The sort is stable, so the last pass, which sorts by the widest domain, takes precedence.
    order.sort((left, right) => rankAt(left, depth) - rankAt(right, depth));
  }
  return order;
}

/**
 * Chooses the volumes for one of the `open` partitions that are still unassigned. Each volume's portion is its
 * remaining share divided by `open`, rounded up or down. The sum over any adjacent volumes in `order`, such as a
 * failure domain, is also off by less than one. The random offset `phase` makes the rounding fair.
 */
function chooseVolumes(
  order: readonly number[],
  shares: readonly number[],
  { open, phase }: { readonly open: number; readonly phase: number },
): number[] {
  let end = phase;
  return order.filter((volume) => {
    const start = end;
    end += shares[volume] as number;
    return Math.floor(end / open) > Math.floor(start / open);
  });
}

/**
 * Assigns the members to slots. Equal sets get the same order, so that they count as one copyset. The order is rotated
 * depending on the members, so that the first slot is spread over the volumes.
 */
function slotOrder(members: readonly number[]): number[] {
  const sorted = members.toSorted((left, right) => left - right);
  const first = sorted.reduce((sum, member) => sum + member, 0) % sorted.length;
  return [...sorted.slice(first), ...sorted.slice(0, first)];
}
