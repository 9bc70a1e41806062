/**
 * The common input of planning and measuring: sorted volumes, their failure domains, their shares, and the previous
 * table.
 */
import { assert } from '../../base/assert.ts';
import { partitionCount } from '../../contracts/storage/block-name.ts';
import { type ClassLayout, copysetOfPartition, type LayoutVolume, type PlacementRule } from './layout.ts';
import { hole } from './placement.ts';
import { codedSpreadTree, type SpreadTree, spreadTree } from './spread-tree.ts';

export type PlanningInput = {
  /** The volumes with a weight above zero, sorted by id. Other tables refer to a volume by its index in this list. */
  readonly volumes: readonly LayoutVolume[];
  readonly tree: SpreadTree;
  /**
   * The previous placement. For each partition, it has the volume index in each of the `tree.size` slots, or `hole` if
   * that volume is no longer available.
   */
  readonly before: readonly (readonly number[])[];
  /** Number of (partition, slot) pairs that each volume should store. */
  readonly shares: readonly number[];
};

export function planningInput(
  copies: number,
  given: readonly LayoutVolume[],
  previous?: ClassLayout,
  rule: PlacementRule | undefined = previous?.rule,
): PlanningInput {
  const volumes = usableVolumes(given);
  return inputWithTree(volumes, spreadTree(volumes, copies, rule), previous);
}

export function codedPlanningInput(
  fragments: number,
  given: readonly LayoutVolume[],
  previous?: ClassLayout,
): PlanningInput {
  const volumes = usableVolumes(given);
  return inputWithTree(volumes, codedSpreadTree(volumes, fragments), previous);
}

function inputWithTree(volumes: readonly LayoutVolume[], tree: SpreadTree, previous?: ClassLayout): PlanningInput {
  const numberOf = new Map(volumes.map((volume, index) => [volume.id, index]));
  const before = Array.from({ length: partitionCount }, (_, partition) => {
    const old = previous === undefined ? [] : copysetOfPartition(previous, partition);
    return slotsFor(
      old.map((id) => numberOf.get(id) ?? hole),
      tree.size,
    );
  });
  const held = volumes.map(() => 0);
  for (const volume of before.flat()) if (volume !== hole) held[volume] = (held[volume] as number) + 1;
  const weights = volumes.map(({ weight }) => weight);
  return { volumes, tree, before, shares: fairShares({ tree, weights, held }) };
}

function usableVolumes(given: readonly LayoutVolume[]): LayoutVolume[] {
  assert(new Set(given.map(({ id }) => id)).size === given.length, 'volumes have different ids');
  assert(
    given.every(({ weight }) => weight >= 0 && Number.isFinite(weight)),
    'weights are numbers from zero',
  );
  return given.filter(({ weight }) => weight > 0).sort((left, right) => (left.id < right.id ? -1 : 1));
}

/**
 * Resizes an old copyset to `size` slots. Volumes keep their slots, but if the copyset becomes shorter, the last
 * volumes move into free slots.
 */
function slotsFor(old: readonly number[], size: number): number[] {
  const slots = Array.from({ length: size }, (_, slot) => old[slot] ?? hole);
  for (const volume of old.slice(size)) if (volume !== hole) slots[slots.indexOf(hole)] = volume;
  return slots;
}

export type ShareInput = {
  readonly tree: SpreadTree;
  readonly weights: readonly number[];
  /**
   * The number of pairs that each volume stores now. It breaks ties between equally full volumes, to avoid moving data.
   */
  readonly held: readonly number[];
};

/**
 * How many (partition, slot) pairs each volume should store; the shares add up to the copyset size times the number of
 * partitions. Pairs are assigned one by one to the volume that is least full for its weight and whose failure domains
 * allow another pair. Greedy assignment is optimal for such nested limits (Federgruen and Groenevelt, Operations
 * Research 34(6), 1986), exact in integers, and stable: a new volume only receives pairs, and a removed one only gives
 * them away.
 */
function fairShares({ tree, weights, held }: ShareInput): number[] {
  const shares = new Shares(tree, weights, held);
  // Inner groups are filled first. The pairs that a group needs for its minimum are the same that it would receive
  // first if it were given more.
  for (let group = tree.groups.length - 1; group >= 0; group--) shares.fill(group);
  return shares.ofVolumes;
}

class Shares {
  readonly ofVolumes: number[];
  readonly #ofGroups: number[];
  readonly #tree: SpreadTree;
  readonly #weights: readonly number[];
  readonly #held: readonly number[];

  constructor(tree: SpreadTree, weights: readonly number[], held: readonly number[]) {
    this.#tree = tree;
    this.#weights = weights;
    this.#held = held;
    this.ofVolumes = weights.map(() => 0);
    this.#ofGroups = tree.groups.map(() => 0);
  }

  /** Assigns pairs to the emptiest volumes of the group until the group has its minimum. */
  fill(group: number): void {
    const { volumes, min } = this.#tree.groups[group] as SpreadTree['groups'][number];
    while ((this.#ofGroups[group] as number) < min * partitionCount) {
      this.#give(
        volumes.filter((volume) => this.#hasCapacity(volume)).reduce((left, right) => this.#emptier(left, right)),
      );
    }
  }

  #give(volume: number): void {
    this.ofVolumes[volume] = (this.ofVolumes[volume] as number) + 1;
    for (const group of this.#path(volume)) this.#ofGroups[group] = (this.#ofGroups[group] as number) + 1;
  }

  #hasCapacity(volume: number): boolean {
    const groupHasCapacity = (group: number) =>
      (this.#ofGroups[group] as number) < (this.#tree.groups[group]?.max ?? 0) * partitionCount;
    return (this.ofVolumes[volume] as number) < partitionCount && this.#path(volume).every(groupHasCapacity);
  }

  #emptier(left: number, right: number): number {
    const difference = this.#fullness(left) - this.#fullness(right);
    if (difference !== 0) return difference < 0 ? left : right;
    return this.#wouldKeep(right) && !this.#wouldKeep(left) ? right : left;
  }

  #fullness(volume: number): number {
    return ((this.ofVolumes[volume] as number) + 0.5) / (this.#weights[volume] as number);
  }

  #wouldKeep(volume: number): boolean {
    return (this.#held[volume] as number) > (this.ofVolumes[volume] as number);
  }

  #path(volume: number): readonly number[] {
    return this.#tree.paths[volume] as readonly number[];
  }
}
