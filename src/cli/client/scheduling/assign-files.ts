/**
 * Assigns files to workers. A job is as slow as its fullest worker, so balance comes first. Keeping files with the
 * workers that have cached them comes second, and locality third. The steps:
 *
 * 1. Each file stays with its previous worker, if that worker is still there.
 * 2. The other files are placed, largest first. A file goes to a worker that has capacity for it on a node that holds
 *    it,
 *    or else in a zone that holds it, or else to the worker with the most spare capacity.
 * 3. Workers with less than 0.9 times their share, such as new ones, are filled from the fullest workers. Then workers
 *    with more than 1.1 times their share give files away. This step is left out if workers have only left.
 *
 * If no file is larger than a tenth of the smallest share, no worker ends with more than 1.1 times its share. The
 * reason is that some worker always has spare capacity, so the one with the most spare capacity exceeds its share by
 * less than one file. The result depends only on the input.
 */
import type { BytesByName, LocatedObject } from '../../../contracts/admin/locality-service.ts';

export type File = Pick<LocatedObject, 'key' | 'bytes' | 'nodes' | 'zones'>;

export type Worker = {
  readonly name: string;
  /** A worker's share of the bytes is proportional to its weight, which is positive. */
  readonly weight: number;
  /** The node of the store that runs on the worker's machine. */
  readonly node?: string | undefined;
  readonly zone?: string | undefined;
};

export type PreviousShard = Pick<Worker, 'name' | 'weight'> & {
  readonly files: readonly Pick<File, 'key' | 'bytes'>[];
};

const [minFill, maxFill] = [0.9, 1.1];

type Shard = { readonly worker: Worker; readonly share: number; load: number };
/** An empty file costs one byte, so that a data set of empty files is balanced too. */
type Item = { readonly file: File; readonly cost: number; shard: Shard | undefined };

const spareCapacityOf = ({ share, load }: Shard) => share - load;
const fillOf = ({ share, load }: Shard) => load / share;

/** Returns the files of each worker, in the order of `workers` and of `files`. Names and keys must be unique. */
export function assignFiles(
  files: readonly File[],
  workers: readonly Worker[],
  previous: readonly PreviousShard[] = [],
): File[][] {
  const items = files.map((file): Item => ({ file, cost: Math.max(1, file.bytes), shard: undefined }));
  const totalCost = items.reduce((sum, { cost }) => sum + cost, 0);
  const totalWeight = workers.reduce((sum, { weight }) => sum + weight, 0);
  const shards = workers.map(
    (worker): Shard => ({ worker, share: (totalCost * worker.weight) / totalWeight, load: 0 }),
  );

  const needsBalancing = keepPrevious(items, shards, previous);
  const receivers = new Receivers(shards);
  const unassigned = items.filter(({ shard }) => shard === undefined);
  for (const item of unassigned.sort((left, right) => right.cost - left.cost)) move(item, receivers.choose(item));
  if (needsBalancing) {
    moveFiles(items, shards, { fromAbove: 1, toBelow: minFill });
    moveFiles(items, shards, { fromAbove: maxFill, toBelow: 1 });
  }

  const byShard = Map.groupBy(items, ({ shard }) => shard);
  return shards.map((shard) => byShard.get(shard)?.map(({ file }) => file) ?? []);
}

/**
 * Returns false if the only changes are workers that have left and new files, because those only enlarge the shares.
 */
function keepPrevious(items: readonly Item[], shards: readonly Shard[], previous: readonly PreviousShard[]): boolean {
  if (previous.length === 0) return true;
  const itemsByKey = new Map(items.map((item) => [item.file.key, item]));
  const shardsByName = new Map(shards.map((shard) => [shard.worker.name, shard]));
  let hasChangedFiles = false;
  for (const { name, files } of previous) {
    const shard = shardsByName.get(name);
    for (const { key, bytes } of files) {
      const item = itemsByKey.get(key);
      hasChangedFiles ||= item?.file.bytes !== bytes;
      if (item !== undefined && shard !== undefined) move(item, shard);
    }
  }
  const weights = new Map(previous.map(({ name, weight }) => [name, weight]));
  return hasChangedFiles || shards.some(({ worker }) => weights.get(worker.name) !== worker.weight);
}

function move(item: Item, to: Shard): void {
  if (item.shard !== undefined) item.shard.load -= item.cost;
  to.load += item.cost;
  item.shard = to;
}

/**
 * Moves files from the shards that are fuller than `fromAbove` to those that are emptier than `toBelow`, until the
 * first are no longer too full or the second have their share. Each file is considered at most once.
 */
function moveFiles(
  items: readonly Item[],
  shards: readonly Shard[],
  { fromAbove, toBelow }: { readonly fromAbove: number; readonly toBelow: number },
): void {
  const emptier = shards.filter((shard) => fillOf(shard) < toBelow);
  const fuller = shards.filter((shard) => fillOf(shard) > fromAbove);
  if (emptier.length === 0 || fuller.length === 0) return;
  const receivers = new Receivers(emptier);
  const byShard = Map.groupBy(items, ({ shard }) => shard);
  const offers = new Map(fuller.map((shard) => [shard, receivers.sortByLocality(byShard.get(shard) ?? [])]));
  const urgencyOf = (shard: Shard) => (offers.get(shard)?.length ? fillOf(shard) : 0);
  const donors = new Ranking(fuller, urgencyOf);
  for (let donor = donors.top(); urgencyOf(donor) > fromAbove && receivers.haveCapacity(); donor = donors.top()) {
    const item = offers.get(donor)?.pop() as Item;
    const receiver = receivers.choose(item);
    if ((receiver.load + item.cost) / receiver.share < fillOf(donor)) move(item, receiver);
  }
}

/**
 * The shards that can get files, ranked by their spare capacity: all of them, those on each node, and those in each
 * zone.
 */
class Receivers {
  readonly #all: Ranking;
  readonly #byNode: ReadonlyMap<string | undefined, Ranking>;
  readonly #byZone: ReadonlyMap<string | undefined, Ranking>;

  constructor(shards: readonly Shard[]) {
    const rankBy = (level: 'node' | 'zone') => {
      const groups = new Map<string | undefined, Shard[]>();
      for (const shard of shards) groups.getOrInsertComputed(shard.worker[level], () => []).push(shard);
      return new Map([...groups].map(([name, members]) => [name, new Ranking(members, spareCapacityOf)]));
    };
    this.#all = new Ranking(shards, spareCapacityOf);
    this.#byNode = rankBy('node');
    this.#byZone = rankBy('zone');
  }

  haveCapacity(): boolean {
    return spareCapacityOf(this.#all.top()) > 0;
  }

  choose({ file, cost }: Item): Shard {
    return nearest(this.#byNode, file.nodes, cost) ?? nearest(this.#byZone, file.zones, cost) ?? this.#all.top();
  }

  /** Sorts the items so that those come last of which the receivers' nodes, and then their zones, hold the most. */
  sortByLocality(items: readonly Item[]): Item[] {
    const mostHeld = (rankings: ReadonlyMap<string | undefined, Ranking>, held: BytesByName) =>
      Math.max(0, ...Object.entries(held).map(([name, bytes]) => (rankings.has(name) ? bytes : 0)));
    return items
      .map((item) => {
        const { file, cost } = item;
        return { item, near: (mostHeld(this.#byNode, file.nodes) + mostHeld(this.#byZone, file.zones)) / cost };
      })
      .sort((left, right) => left.near - right.near)
      .map(({ item }) => item);
  }
}

/**
 * Among the shards with capacity for `cost`, returns one whose node or zone holds the most. Ties go to the emptier one.
 */
function nearest(
  rankings: ReadonlyMap<string | undefined, Ranking>,
  held: BytesByName,
  cost: number,
): Shard | undefined {
  let best: Shard | undefined;
  let bestBytes = 0;
  for (const [name, bytes] of Object.entries(held)) {
    const shard = bytes < bestBytes ? undefined : rankings.get(name)?.top();
    if (shard === undefined || spareCapacityOf(shard) < cost) continue;
    if (best === undefined || bytes > bestBytes || fillOf(shard) < fillOf(best)) {
      best = shard;
      bestBytes = bytes;
    }
  }
  return best;
}

/**
 * Finds the shard with the highest value, provided that values only decrease. Unlike with a library's priority queue, a
 * shard can be in several rankings and change without telling them, because each corrects its top entry on demand.
 */
class Ranking {
  readonly #valueOf: (shard: Shard) => number;
  /** In ascending order of the values at the time of the last correction. Never empty. */
  readonly #entries: { readonly shard: Shard; readonly value: number }[];

  constructor(shards: readonly Shard[], rank: (shard: Shard) => number) {
    this.#valueOf = rank;
    const entries = shards.map((shard) => ({ shard, value: rank(shard) }));
    this.#entries = entries.reverse().sort((left, right) => left.value - right.value);
  }

  top(): Shard {
    const entries = this.#entries;
    for (;;) {
      const { shard, value: recorded } = entries.at(-1) as (typeof entries)[number];
      const value = this.#valueOf(shard);
      if (value === recorded) return shard;
      entries.pop();
      let [low, high] = [0, entries.length];
      while (low < high) {
        const middle = (low + high) >>> 1;
        if ((entries[middle]?.value ?? 0) < value) low = middle + 1;
        else high = middle;
      }
      entries.splice(low, 0, { shard, value });
    }
  }
}
