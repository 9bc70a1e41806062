/**
 * Defines which copysets are valid. A valid copyset uses as many different failure domains as possible
 * at every level, and is spread over them as evenly as possible, the widest level first.
 *
 * The best copysets minimize a sum of convex costs, one per domain, and the domains are nested. A greedy algorithm
 * therefore finds them, and the number of members in each domain has at most two possible values. Every copyset within
 * these limits is optimal (Murota, Discrete Convex Analysis, 2003).
 */
import { domainLevels, type LayoutVolume, type PlacementRule } from './layout.ts';

/** A group in the spread tree: the volumes of one failure domain or one kind. The root group contains all volumes. */
export type SpreadGroup = {
  /** The index of the enclosing group, or -1 for the root. */
  readonly parent: number;
  /** Ascending indices into the list of volumes. */
  readonly volumes: readonly number[];
  /** Minimum number of members of one copyset in this group. */
  readonly min: number;
  readonly max: number;
};

export type SpreadTree = {
  /** The number of members of a copyset. It is the number of copies, or the number of volumes if that is smaller. */
  readonly size: number;
  /** All groups. The root comes first, and each group comes before the groups inside it. */
  readonly groups: readonly SpreadGroup[];
  /** For each volume, the indices of the groups that contain it, starting with the root. */
  readonly paths: readonly (readonly number[])[];
};

/** An index into `domainLevels`, or `volumeLevel` if a copyset has more members than there are disks. */
export type SpreadLevel = number;
export const volumeLevel: SpreadLevel = domainLevels.length;

/** Returns the volume's failure domain at a level as a string. Volumes with equal strings fail together. */
export function domainAt(volume: LayoutVolume, level: SpreadLevel): string {
  return level === volumeLevel ? volume.id : JSON.stringify(volume.domain.slice(0, level + 1));
}

/** The widest level with at least `count` different domains; `volumeLevel` when no level has them. */
export function widestLevelOf(volumes: readonly LayoutVolume[], count: number): SpreadLevel {
  const level = domainLevels.findIndex((_, at) => new Set(volumes.map((volume) => domainAt(volume, at))).size >= count);
  return level < 0 ? volumeLevel : level;
}

/**
 * Builds the tree of failure domains, with the limits that a copyset must meet in each. The order of `volumes` only
 * affects how volumes and groups are numbered. With a placement rule, the volumes are first divided by kind, and each
 * kind gets a fixed number of members. The members are then spread over the domains within each kind.
 */
export function spreadTree(
  volumes: readonly LayoutVolume[],
  copies: number,
  rule: PlacementRule | undefined = [],
): SpreadTree {
  if (rule.length === 0) {
    const size = Math.min(copies, volumes.length);
    return evenTree(volumes, size, widestLevelOf(volumes, size));
  }
  const parts = divideByKind(volumes, copies, rule).map(({ inside, size }) => {
    return { inside, size, members: inside.map((volume) => volumes[volume] as LayoutVolume) };
  });
  const size = parts.reduce((sum, part) => sum + part.size, 0);
  const level = Math.max(...parts.map((part) => widestLevelOf(part.members, part.size)));
  const groups: SpreadGroup[] = [{ parent: -1, volumes: [...volumes.keys()], min: size, max: size }];
  const paths = volumes.map(() => [0]);
  for (const { inside, size: sizeHere, members } of parts) {
    const tree = evenTree(members, sizeHere, level);
    const first = groups.length;
    for (const group of tree.groups) {
      const parent = group.parent < 0 ? 0 : first + group.parent;
      groups.push({ ...group, parent, volumes: group.volumes.map((member) => inside[member] as number) });
    }
    for (const [member, path] of tree.paths.entries())
      paths[inside[member] as number]?.push(...path.map((group) => first + group));
  }
  return { size, groups, paths };
}

/**
 * Builds the tree for a coded class. Its fragments are spread over disks and nodes first, and only then over racks and
 * zones. Otherwise a node that is alone in its rack would get more fragments than a block can lose.
 */
export function codedSpreadTree(volumes: readonly LayoutVolume[], fragments: number): SpreadTree {
  const size = Math.min(fragments, volumes.length);
  const firstLevels = [domainLevels.indexOf('disk'), domainLevels.indexOf('node')];
  return evenTree(volumes, size, widestLevelOf(volumes, size), firstLevels);
}

type Part = { readonly inside: readonly number[]; size: number };

/** The volumes of each kind in the rule, then all others, with the number of copies that they store. */
function divideByKind(volumes: readonly LayoutVolume[], copies: number, rule: PlacementRule): readonly Part[] {
  const indices = [...volumes.keys()];
  const named = rule.map((term): Part => {
    const inside = indices.filter((volume) => volumes[volume]?.kind === term.kind);
    return { inside, size: Math.min(term.copies, inside.length) };
  });
  const others: Part = {
    inside: indices.filter((volume) => named.every(({ inside }) => !inside.includes(volume))),
    size: 0,
  };
  let left = copies - named.reduce((sum, { size }) => sum + size, 0);
  for (const part of [others, ...named]) {
    const more = Math.min(left, part.inside.length - part.size);
    part.size += more;
    left -= more;
  }
  return [...named, others];
}

/**
 * Builds the tree for spreading `size` members evenly. `level` is the narrowest level whose domains count, and
 * `firstLevels` take precedence over the wider ones.
 */
function evenTree(
  volumes: readonly LayoutVolume[],
  size: number,
  level: SpreadLevel,
  firstLevels: readonly SpreadLevel[] = [],
): SpreadTree {
  const nested = nestedDomains(volumes, Math.min(level + 1, domainLevels.length));
  const paths = volumes.map((_, volume) =>
    [...nested.keys()].filter((index) => nested[index]?.volumes.includes(volume)),
  );
  const groups = nested.map(({ parent, volumes: inside }) => {
    const here = new Set(inside);
    const countWhere = (shunned: boolean) =>
      bestSet(paths, size, firstLevels, (volume) => here.has(volume) === shunned).filter((volume) => here.has(volume))
        .length;
    return { parent, volumes: inside, min: countWhere(true), max: countWhere(false) };
  });
  return { size, groups, paths };
}

type Domain = Pick<SpreadGroup, 'parent' | 'volumes'>;

/** Returns the root and the domains of the first `depth` levels. Each domain comes before the domains inside it. */
function nestedDomains(volumes: readonly LayoutVolume[], depth: number): Domain[] {
  const domains: Domain[] = [{ parent: -1, volumes: [...volumes.keys()] }];
  const split = (parent: number, at: number) => {
    if (at === depth) return;
    for (const inside of Map.groupBy(
      domains[parent]?.volumes ?? [],
      (volume) => volumes[volume]?.domain[at],
    ).values()) {
      split(domains.push({ parent, volumes: inside }) - 1, at + 1);
    }
  };
  split(0, 0);
  return domains;
}

/**
 * Builds one optimal copyset greedily. Each step picks the volume with the fewest domains that are already in use, and
 * then the volume whose domains have the fewest members. The members at `firstLevels` count before both. Shunned
 * volumes lose ties.
 */
function bestSet(
  paths: SpreadTree['paths'],
  size: number,
  firstLevels: readonly SpreadLevel[],
  isShunned: (volume: number) => boolean,
): number[] {
  const members: number[] = [];
  const counts: number[] = [];
  const cost = (volume: number) => {
    const crowd = (paths[volume] as readonly number[]).map((group) => counts[group] ?? 0);
    // A path begins with the root, which is no level.
    const first = firstLevels.map((level) => crowd[level + 1] ?? 0);
    return combinedRank(32, [...first, crowd.filter((count) => count > 0).length, ...crowd, Number(isShunned(volume))]);
  };
  for (let left = [...paths.keys()]; members.length < size; left = left.filter((volume) => !members.includes(volume))) {
    const next = minBy(left, cost) as number;
    for (const group of paths[next] as readonly number[]) counts[group] = (counts[group] ?? 0) + 1;
    members.push(next);
  }
  return members;
}

/** Whether these distinct volumes are a valid copyset, or can be completed to one. */
export function fits(tree: SpreadTree, members: readonly number[]): boolean {
  const { groups, paths, size } = tree;
  const counts = new Array<number>(groups.length).fill(0);
  for (const member of members) for (const group of paths[member] as number[]) counts[group] = (counts[group] ?? 0) + 1;
  if (groups.some((group, index) => (counts[index] as number) > group.max)) return false;
  return slotsNeeded(groups, counts) <= size;
}

/** Returns the smallest copyset size at which every group has at least its current count and its minimum. */
function slotsNeeded(groups: readonly SpreadGroup[], counts: readonly number[]): number {
  const inside = new Array<number>(groups.length).fill(0);
  for (let index = groups.length - 1; index > 0; index--) {
    const { parent, min } = groups[index] as SpreadGroup;
    const needed = Math.max(min, counts[index] as number, inside[index] as number);
    inside[parent] = (inside[parent] as number) + needed;
  }
  return Math.max(counts[0] as number, inside[0] as number);
}

/** The first item with the lowest price. */
export function minBy<T>(items: readonly T[], priceOf: (item: T) => number): T | undefined {
  let best: T | undefined;
  let min = Number.POSITIVE_INFINITY;
  for (const item of items) {
    const price = priceOf(item);
    if (price < min) {
      best = item;
      min = price;
    }
  }
  return best;
}

/**
 * Combines ranks into one number that sorts like the list of them. Each rank must be below `radix`, and the result must
 * fit in 53 bits.
 */
export function combinedRank(radix: number, digits: readonly number[]): number {
  return digits.reduce((number, digit) => number * radix + digit, 0);
}
