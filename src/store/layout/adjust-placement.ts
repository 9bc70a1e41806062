/**
 * Adapts a layout to changed volumes with the least possible data movement. A slot is one position in the copyset of a
 * partition, and the share of a volume is the number of slots that it should fill.
 *
 * 1. Each slot keeps its volume if the volume still exists and fits the failure domains.
 * 2. Empty slots go to volumes that are below their share.
 * 3. Volumes above their share hand over slots to volumes below their share, first directly and then through chains of
 *    exchanges (exchange-graph.ts). Exchanges without data movement come first, which keeps the total minimal.
 */
import { assert, present } from '../../base/assert.ts';
import { partitionCount } from '../../contracts/storage/block-name.ts';
import { type CostOf, shortestPath } from './exchange-graph.ts';
import { type Exchange, hole, Placement } from './placement.ts';
import { combinedRank, fits, minBy, type SpreadTree } from './spread-tree.ts';

/** The radix for `combinedRank`. It is larger than any surplus or overlap that is used as a rank. */
const radix = 16 * partitionCount;

export type AdjustInput = {
  readonly tree: SpreadTree;
  readonly shares: readonly number[];
  /**
   * The previous placement. For each partition, it has the volume index in each of the `tree.size` slots, or `hole` if
   * that volume no longer exists.
   */
  readonly before: readonly (readonly number[])[];
  /** Whether a volume may already have data of the partition. */
  readonly hasData: (partition: number, volume: number) => boolean;
};

/** Returns the volume index in each slot of each partition. Volumes that stay in a partition keep their slot. */
export function adjustPlacement(input: AdjustInput): readonly (readonly number[])[] {
  const placement = keptPlacement(input);
  const costOf = costFrom(input.before, input.shares.length);
  fillHoles(placement, input);
  for (const mayMove of [false, true]) {
    exchangeDirectly({ placement, input, costOf }, mayMove);
    exchangeByPaths(placement, costOf, mayMove);
  }
  assert(placement.underfull().length === 0, 'all shares are met');
  return placement.slots.map((slots, partition) => inOldSlots(slots, input.before[partition] as readonly number[]));
}

/**
 * Returns the cost function for exchanges. Removing a volume from a partition that it had in the old layout costs 1,
 * and putting it back costs -1.
 */
function costFrom(before: AdjustInput['before'], volumes: number): CostOf {
  const wasThere = new Uint8Array(before.length * volumes);
  for (const [partition, slots] of before.entries()) {
    for (const volume of slots) if (volume !== hole) wasThere[partition * volumes + volume] = 1;
  }
  const was = (partition: number, volume: number) => wasThere[partition * volumes + volume] as number;
  return (partition, out, into) => was(partition, out) - was(partition, into);
}

/** The old placement without volumes that no longer exist or no longer fit the failure domains. */
export function keptPlacement({ tree, shares, before }: Pick<AdjustInput, 'tree' | 'shares' | 'before'>): Placement {
  const placement = new Placement(tree, shares, before.length);
  for (const [partition, slots] of before.entries()) {
    for (const [slot, volume] of slots.entries()) placement.set({ partition, slot, into: volume });
  }
  for (const [partition, slots] of before.entries()) {
    if (fits(tree, placement.members(partition))) continue;
    const kept = largestFit(placement, partition);
    for (const [slot, volume] of slots.entries()) if (!kept.has(volume)) placement.set({ partition, slot, into: hole });
  }
  return placement;
}

/**
 * Returns the largest subset of a partition's volumes that fits the failure domains, preferring the emptiest volumes. A
 * greedy choice finds it, because the valid subsets are the independent sets of a matroid.
 */
function largestFit(placement: Placement, partition: number): ReadonlySet<number> {
  const kept = new Set<number>();
  const surplus = (volume: number) => placement.surplus(volume);
  for (const volume of placement.members(partition).sort((left, right) => surplus(left) - surplus(right))) {
    if (fits(placement.tree, [...kept, volume])) kept.add(volume);
  }
  return kept;
}

function fillHoles(placement: Placement, input: AdjustInput): void {
  for (const partition of placement.slots.keys()) {
    for (const slot of placement.holes(partition)) {
      placement.set({ partition, slot, into: bestFor(placement, input, partition) });
    }
  }
}

/**
 * Chooses the volume for an empty slot. In order of priority, it prefers a volume that is below its share, already has
 * the data, is the emptiest, and has the fewest partitions in common with the other members.
 */
function bestFor(placement: Placement, input: AdjustInput, partition: number): number {
  const others = placement.members(partition);
  const fitting = [...placement.tree.paths.keys()].filter(
    (volume) => !others.includes(volume) && fits(placement.tree, [...others, volume]),
  );
  const best = minBy(fitting, (volume) => {
    const surplus = placement.surplus(volume);
    const isNew = Number(!input.hasData(partition, volume));
    const overlap = placement.overlap(others, volume);
    return combinedRank(radix, [Number(surplus >= 0), isNew, surplus + partitionCount, overlap]);
  });
  return present(best, 'a volume that fits the hole');
}

type Adjustment = { readonly placement: Placement; readonly input: AdjustInput; readonly costOf: CostOf };

/** A slot that a volume above its share can hand over. */
type Offer = Exchange & { readonly out: number; readonly others: readonly number[]; readonly price: number };

/**
 * Moves slots one by one from overfull to underfull volumes. Unless `mayMove` is set, it only makes exchanges that add
 * no data movement.
 */
function exchangeDirectly(adjustment: Adjustment, mayMove: boolean): void {
  const { placement } = adjustment;
  for (const into of placement.underfull()) {
    const overlap = ({ others }: Offer) => placement.overlap(others, into);
    takeBest(placement, offersTo(adjustment, into, mayMove), (offer) => offer.price + overlap(offer));
  }
}

function offersTo({ placement, input, costOf }: Adjustment, into: number, mayMove: boolean): Offer[] {
  const overfull = new Set(placement.overfull());
  const offers: Offer[] = [];
  for (const [partition, members] of placement.slots.entries()) {
    for (const [slot, out] of members.entries()) {
      const exchange = { partition, slot, into };
      if (!overfull.has(out) || !placement.fits(exchange)) continue;
      const cost = costOf(partition, out, into);
      if (cost > Number(mayMove)) continue;
      const price = combinedRank(radix, [cost + 1, Number(!input.hasData(partition, into)), 0]);
      offers.push({ ...exchange, out, price, others: members.filter((other) => other !== out) });
    }
  }
  return offers;
}

/**
 * Accepts the cheapest offers until the receiving volume has its share. Offers that differ only in the partition are
 * grouped, so that few prices have to be compared.
 */
function takeBest(placement: Placement, offers: readonly Offer[], priceOf: (offer: Offer) => number): void {
  const kindOf = ({ price, out, others }: Offer) => [price, out, ...others].join();
  let lines = [...Map.groupBy(offers, kindOf).values()];
  while (lines.length > 0) {
    const line = minBy(lines, ([offer]) => priceOf(offer as Offer)) as Offer[];
    const best = line.shift() as Offer;
    // An offer may no longer fit if another slot of its partition has changed.
    if (placement.fits(best)) placement.set(best);
    if (placement.surplus(best.into) >= 0) return;
    lines = lines.filter(([offer]) => offer !== undefined && placement.surplus(offer.out) > 0);
  }
}

function exchangeByPaths(placement: Placement, costOf: CostOf, mayMove: boolean): void {
  const maxCost = mayMove ? Number.POSITIVE_INFINITY : 0;
  for (let path = shortestPath(placement, costOf, maxCost); path !== undefined;) {
    for (const exchange of path) {
      assert(placement.fits(exchange), 'a shortest path leaves copysets in order');
      placement.set(exchange);
    }
    path = shortestPath(placement, costOf, maxCost);
  }
}

/** Reorders the volumes of a partition, so that those that it had before are in their old slots. */
function inOldSlots(slots: readonly number[], old: readonly number[]): number[] {
  const added = slots.filter((volume) => !old.includes(volume));
  return old.map((volume) => (slots.includes(volume) ? volume : (added.shift() as number)));
}
