/**
 * The layout while it is being changed: which volume is in which slot of each partition. It also maintains the counts
 * that adjust-placement.ts needs: the surplus of each volume, the members of each domain, and how often two volumes are
 * in the same copyset.
 */
import type { SpreadTree } from './spread-tree.ts';

/** Marks a slot that has no volume yet. */
export const hole = -1;

/** An exchange replaces the volume in one slot of a partition with the volume `into`. */
export type Exchange = { readonly partition: number; readonly slot: number; readonly into: number };

export class Placement {
  readonly tree: SpreadTree;
  /** For each partition, the volume index in each slot, or `hole`. */
  readonly slots: readonly (readonly number[])[];
  readonly #slots: number[][];
  readonly #surplus: number[];
  /** A matrix of partitions by groups, which counts the members that each partition has in each group. */
  readonly #inGroup: Uint8Array;
  /** A matrix of volumes by volumes, which counts the partitions that two volumes have in common. */
  readonly #meetings: Uint16Array;

  constructor(tree: SpreadTree, shares: readonly number[], partitions: number) {
    this.tree = tree;
    this.#slots = Array.from({ length: partitions }, () => new Array<number>(tree.size).fill(hole));
    this.slots = this.#slots;
    this.#surplus = shares.map((share) => -share);
    this.#inGroup = new Uint8Array(partitions * tree.groups.length);
    this.#meetings = new Uint16Array(shares.length ** 2);
  }

  members(partition: number): number[] {
    return this.#slotsOf(partition).filter((volume) => volume !== hole);
  }

  holes(partition: number): number[] {
    return this.#slotsOf(partition).flatMap((volume, slot) => (volume === hole ? [slot] : []));
  }

  /** Returns how many more slots the volume fills than its share. The result is negative if it fills fewer. */
  surplus(volume: number): number {
    return this.#surplus[volume] as number;
  }

  /** Volumes with less than their share. */
  underfull(): number[] {
    return [...this.#surplus.keys()].filter((volume) => this.surplus(volume) < 0);
  }

  /** Volumes with more than their share. */
  overfull(): number[] {
    return [...this.#surplus.keys()].filter((volume) => this.surplus(volume) > 0);
  }

  /** Whether a complete, valid copyset is still valid after the exchange. */
  fits({ partition, slot, into }: Exchange): boolean {
    const { groups, paths } = this.tree;
    if (this.#slotsOf(partition).includes(into)) return false;
    const leaving = paths[this.#slotsOf(partition)[slot] as number] as readonly number[];
    const entering = paths[into] as readonly number[];
    for (let depth = entering.length - 1; depth > 0 && entering[depth] !== leaving[depth]; depth--) {
      const [from, to] = [leaving[depth] as number, entering[depth] as number];
      if (this.#countIn(partition, to) >= (groups[to]?.max ?? 0)) return false;
      if (this.#countIn(partition, from) <= (groups[from]?.min ?? 0)) return false;
    }
    return true;
  }

  /** Returns the number of partitions that `volume` has in common with each of `others`, summed up. */
  overlap(others: readonly number[], volume: number): number {
    let overlap = 0;
    for (const other of others) overlap += this.#meetings[volume * this.#surplus.length + other] as number;
    return overlap;
  }

  /** Replaces the content of a slot with a volume or a hole. */
  set({ partition, slot, into }: Exchange): void {
    const slots = this.#slotsOf(partition);
    this.#count(partition, slots[slot] as number, -1);
    slots[slot] = hole;
    this.#count(partition, into, 1);
    slots[slot] = into;
  }

  #count(partition: number, volume: number, by: 1 | -1): void {
    if (volume === hole) return;
    this.#surplus[volume] = this.surplus(volume) + by;
    for (const group of this.tree.paths[volume] as readonly number[]) {
      this.#inGroup[partition * this.tree.groups.length + group] = this.#countIn(partition, group) + by;
    }
    for (const other of this.members(partition)) if (other !== volume) this.#meet(volume, other, by);
  }

  #countIn(partition: number, group: number): number {
    return this.#inGroup[partition * this.tree.groups.length + group] as number;
  }

  #meet(left: number, right: number, by: 1 | -1): void {
    for (const at of [left * this.#surplus.length + right, right * this.#surplus.length + left]) {
      this.#meetings[at] = (this.#meetings[at] as number) + by;
    }
  }

  #slotsOf(partition: number): number[] {
    return this.#slots[partition] as number[];
  }
}
