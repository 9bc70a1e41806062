/**
 * Finds the folders that patterns name as runs. It reads the catalog only where a `*` stands for a
 * folder, and only forwards, so the number of reads does not depend on the depth of the folders.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { compareBytes, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { mayMatchBelow, type Pattern } from '../../contracts/checkpoints/pattern.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { listedVersionDecoder, versionsIn, versionsOf } from '../../store/catalog/records/version.ts';
import type { Entry, Kv } from '../../store/kv/kv.ts';

type RunQuery = CallOptions & {
  readonly clock: Clock;
  readonly patterns: readonly Pattern[];
  /** Only the runs that may have a checkpoint with this prefix are found. */
  readonly prefix?: string | undefined;
  /** The search continues after this run, or with it if `isUnfinished` is set. */
  readonly after?: string | undefined;
  readonly isUnfinished?: boolean;
};

type Search = RunQuery & { readonly bucket: BucketRecord; readonly keys: KeyCursor; readonly steps: Steps };

/** A folder, and the patterns that match it so far. */
type Place = { readonly folder: string; readonly depth: number; readonly patterns: readonly Pattern[] };

const recordsPerPage = 64;

/**
 * Yields folders in the order of their keys, each with its final slash. A folder may have no checkpoints. Dead ends are
 * yielded too, so that the caller can interrupt a search that finds no runs.
 */
export async function* findRuns(kv: Kv, bucket: BucketRecord, query: RunQuery): AsyncGenerator<string> {
  const { after, isUnfinished, prefix = '', signal } = query;
  const steps = new Steps(query.clock);
  const search = { ...query, bucket, steps, keys: new KeyCursor(kv, versionsIn(bucket.id).to, { signal }) };
  const relevant = query.patterns.filter((each) => mayMatchBelow(each, prefix));
  // Nested generators would pass each result through all the levels.
  const levels: (Iterator<Place> | AsyncIterator<Place>)[] = [[{ folder: '', depth: 0, patterns: relevant }].values()];
  let isPast = after === undefined;
  let deadEnd: string | undefined;
  for (let level = levels.at(-1); level !== undefined; level = levels.at(-1)) {
    if (steps.isPauseDue()) await steps.pause({ signal });
    const next = await level.next();
    if (next.done) {
      if (deadEnd !== undefined) yield deadEnd;
      deadEnd = undefined;
      levels.pop();
      continue;
    }
    const { folder, depth, patterns } = next.value;
    isPast ||= folder === after ? isUnfinished === true : compareKeys(folder, after ?? '') > 0;
    if (!isPast && !after?.startsWith(folder)) continue;
    if (!folder.startsWith(prefix) && !prefix.startsWith(folder)) continue;
    const deeper = patterns.filter(({ folders }) => folders.length > depth);
    const isRun = deeper.length < patterns.length;
    if (isPast && isRun) yield folder;
    deadEnd = isPast && !isRun ? folder : undefined;
    const parent = { folder, depth, patterns: deeper };
    const hasStar = deeper.some(({ folders }) => folders[depth] === '*');
    levels.push(hasStar ? storedChildren(search, parent) : namedChildren(parent));
  }
}

/** Passes over the folders in which the patterns neither end, nor differ, nor have a `*`. */
function* namedChildren({ folder, depth, patterns: all }: Place): Generator<Place> {
  const byName = Map.groupBy(all, ({ folders }) => `${folders[depth]}/`);
  for (const [, patterns] of [...byName].sort(([left], [right]) => compareKeys(left, right))) {
    const names = patterns[0]?.folders ?? [];
    const isCommon = (at: number) => names[at] !== '*' && patterns.every(({ folders }) => folders[at] === names[at]);
    let end = depth + 1;
    while (end < names.length && isCommon(end)) end++;
    yield { folder: `${folder}${names.slice(depth, end).join('/')}/`, depth: end, patterns };
  }
}

async function* storedChildren(search: Search, { folder, depth, patterns }: Place): AsyncGenerator<Place> {
  const { bucket, keys, steps, prefix = '', after = '', signal } = search;
  const placeOf = (child: string) => {
    const name = child.slice(folder.length, -1);
    const matching = patterns.filter(({ folders }) => folders[depth] === '*' || folders[depth] === name);
    return { folder: child, depth: depth + 1, patterns: matching };
  };
  const only = childToward(folder, prefix);
  if (only !== undefined) return yield placeOf(only);
  const scope = prefix.startsWith(folder) ? prefix : folder;
  let { from } = versionsIn(bucket.id, scope);
  const unfinished = childToward(folder, after);
  if (unfinished !== undefined && compareKeys(unfinished, scope) >= 0) {
    yield placeOf(unfinished);
    from = versionsIn(bucket.id, unfinished).to;
  }
  for (let key = await keys.seek(from); key?.startsWith(scope); key = await keys.seek(from)) {
    if (steps.isPauseDue()) await steps.pause({ signal });
    const child = childToward(folder, key);
    if (child !== undefined) yield placeOf(child);
    from = (child === undefined ? versionsOf(bucket.id, key) : versionsIn(bucket.id, child)).to;
  }
}

const objectKeyOf = memoize(({ value }: Entry) => listedVersionDecoder.decode(value).key);

/** Reads the keys of a bucket's versions. One page serves all the levels of the search. */
class KeyCursor {
  readonly #read: (from: Uint8Array) => ReturnType<Kv['range']>;
  #entries: Entry[] = [];
  #hasMore = true;

  constructor(kv: Kv, to: Uint8Array, call: CallOptions) {
    this.#read = (from) => kv.range({ from, to, limit: recordsPerPage }, call);
  }

  /** Returns the object key of the first record from this catalog key on, which must not precede an earlier one. */
  async seek(from: Uint8Array): Promise<string | undefined> {
    while (this.#entries[0] !== undefined && compareBytes(this.#entries[0].key, from) < 0) this.#entries.shift();
    if (this.#entries.length === 0 && this.#hasMore) {
      const { entries, more } = await this.#read(from);
      this.#entries = [...entries];
      this.#hasMore = more;
    }
    return this.#entries[0] && objectKeyOf(this.#entries[0]);
  }
}

/** Returns the subfolder of `folder` that contains `key`, if there is one. */
function childToward(folder: string, key: string): string | undefined {
  const slash = key.startsWith(folder) ? key.indexOf('/', folder.length) : -1;
  return slash < 0 ? undefined : key.slice(0, slash + 1);
}

function compareKeys(left: string, right: string): number {
  return compareBytes(utf8(left), utf8(right));
}
