/**
 * Finds chains of exchanges between volumes. A chain is needed if an overfull volume cannot hand any of its slots
 * directly to an underfull volume. The vertices of the graph are the volumes, and its arcs are the exchanges that leave
 * a copyset valid. The length of an arc is the data movement that it adds: 1, 0, or -1 if a volume returns to a
 * partition that it had before.
 *
 * The valid copysets of a partition are the bases of a matroid, so the algorithm for weighted matroid intersection
 * applies (Frank, 1981): starting from a placement with minimal movement, repeatedly follow a shortest path with the
 * fewest arcs. The movement stays minimal and all copysets stay valid.
 */
import type { Exchange, Placement } from './placement.ts';
import { minBy } from './spread-tree.ts';

type Arc = Exchange & { readonly out: number; readonly cost: number };

/** The data movement that an exchange adds: -1, 0 or 1. */
export type CostOf = (partition: number, out: number, into: number) => number;

/**
 * Costs are scaled by this factor, which exceeds the number of arcs in any path. The number of arcs then only breaks
 * ties.
 */
const costUnit = 4096;

/**
 * Finds the cheapest chain of exchanges from an overfull volume to an underfull volume. Returns undefined if no chain
 * costs at most `maxCost`.
 */
export function shortestPath(placement: Placement, costOf: CostOf, maxCost: number): readonly Exchange[] | undefined {
  const volumes = [...placement.tree.paths.keys()];
  const arcs = arcsOf(placement, costOf);
  const lengths = volumes.map((volume) => (placement.surplus(volume) > 0 ? 0 : Number.POSITIVE_INFINITY));
  const arrivals = new Map<number, Arc>();
  const changed = new Set(placement.overfull());
  for (const from of changed) {
    changed.delete(from);
    for (const arc of arcs[from] ?? []) {
      const length = (lengths[from] as number) + arc.cost * costUnit + 1;
      if (length >= (lengths[arc.into] as number)) continue;
      lengths[arc.into] = length;
      arrivals.set(arc.into, arc);
      changed.add(arc.into); // The loop also visits elements that are added to the set.
    }
  }
  const nearest = minBy(placement.underfull(), (volume) => lengths[volume] as number);
  if (nearest === undefined || (lengths[nearest] as number) >= (maxCost + 1) * costUnit) return undefined;
  return pathTo(nearest, arrivals);
}

function pathTo(last: number, arrivals: ReadonlyMap<number, Arc>): Exchange[] {
  const path: Exchange[] = [];
  for (let arc = arrivals.get(last); arc !== undefined; arc = arrivals.get(arc.out)) path.push(arc);
  return path;
}

/** For each volume that can be replaced, the cheapest exchange with each other volume. */
function arcsOf(placement: Placement, costOf: CostOf): Arc[][] {
  const volumes = [...placement.tree.paths.keys()];
  const best = volumes.map((): Arc[] => []);
  for (const [partition, members] of placement.slots.entries()) {
    for (const [slot, out] of members.entries()) {
      const known = best[out] as Arc[];
      for (const into of volumes) {
        const cost = costOf(partition, out, into);
        if (cost >= (known[into]?.cost ?? 2) || !placement.fits({ partition, slot, into })) continue;
        known[into] = { partition, slot, into, out, cost };
      }
    }
  }
  return best.map((arcs) => arcs.filter((arc) => arc !== undefined));
}
