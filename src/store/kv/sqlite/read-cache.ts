/**
 * Caches single entries and the first entry of ranges, because every request reads its bucket and the newest version of
 * a key. Every key in a cached range consists of the start of the range and a suffix of fixed length. Removing the
 * suffix from a changed key therefore identifies the range to evict.
 */
import type { Change, Entry, RangeQuery, RangeResult } from '../kv.ts';
import { Gaps } from './gaps.ts';

type FirstEntryResult = Pick<RangeResult, 'entries' | 'more'>;

/** How many different suffix lengths are cached. */
const maxTails = 4;

export class ReadCache {
  readonly gaps = new Gaps();
  readonly #entries: EntryCache<Entry>;
  readonly #firsts: EntryCache<FirstEntryResult>;
  readonly #tails = new Set<number>();

  /** The limits apply to each of the two caches. */
  constructor(limits: EntryCacheLimits) {
    this.#entries = new EntryCache(limits, ({ key, value }) => key.byteLength + value.byteLength);
    this.#firsts = new EntryCache(limits, ({ entries: [entry] }) => bytesOf(entry));
  }

  get(key: Uint8Array): Entry | undefined {
    return this.#entries.find(key);
  }

  /** Caches an entry. Call this synchronously after reading the entry. */
  keep(entry: Entry): void {
    this.#entries.keep(entry.key, entry);
  }

  /** The cached result of a range query with limit 1. */
  first(query: RangeQuery): FirstEntryResult | undefined {
    return tailOf(query) === undefined ? undefined : this.#firsts.find(query.from);
  }

  /** Caches the result of a range query, unless it is empty. Call this synchronously after the read. */
  keepFirst(query: RangeQuery, first: FirstEntryResult): void {
    const tail = tailOf(query);
    const [entry] = first.entries;
    if (tail === undefined || entry === undefined) return;
    if (!this.#tails.has(tail) && this.#tails.size >= maxTails) return;
    this.#tails.add(tail);
    this.#firsts.keep(query.from.slice(), first);
  }

  /** Evicts everything that the changes affect. Call this before committing them, even though the commit may fail. */
  forget(changes: readonly Change[]): void {
    for (const { puts, deletes } of changes) {
      for (const { key } of puts) {
        this.#drop(key);
        this.gaps.noteInsert(key);
      }
      for (const key of deletes) this.#drop(key);
    }
  }

  clear(): void {
    this.#entries.clear();
    this.#firsts.clear();
    this.gaps.clear();
  }

  #drop(key: Uint8Array): void {
    this.#entries.drop(key);
    for (const tail of this.#tails)
      if (key.byteLength >= tail) this.#firsts.drop(key.subarray(0, key.byteLength - tail));
  }
}

function tailOf({ limit, suffixBytes }: RangeQuery): number | undefined {
  return limit === 1 ? suffixBytes : undefined;
}

function bytesOf(entry: Entry | undefined): number {
  return entry === undefined ? 0 : entry.key.byteLength + entry.value.byteLength;
}

export type EntryCacheLimits = { readonly maxEntries: number; readonly maxBytes: number };

/** Memory per entry besides its bytes: objects and map slots. */
const overheadBytes = 256;

type CachedValue<T> = { readonly value: T; readonly bytes: number };

/**
 * A cache of what was read from SQLite, limited in count and bytes. It is never stale: only this process writes the
 * file, reads and the end of a commit are synchronous, and a commit drops the keys that it changes. The cache has two
 * generations, each with half of the limits. An entry that is found in the old generation moves to the young
 * generation.
 */
class EntryCache<T> {
  readonly #limits: EntryCacheLimits;
  readonly #bytesOf: (value: T) => number;
  #young = new Map<string, CachedValue<T>>();
  #old = new Map<string, CachedValue<T>>();
  #youngBytes = 0;

  constructor(limits: EntryCacheLimits, bytesOf: (value: T) => number) {
    this.#limits = limits;
    this.#bytesOf = bytesOf;
  }

  find(key: Uint8Array): T | undefined {
    const name = nameOf(key);
    const young = this.#young.get(name);
    if (young !== undefined) return young.value;
    const old = this.#old.get(name);
    if (old !== undefined) this.#add(name, old);
    return old?.value;
  }

  /** Caches a value. Call this synchronously after reading the value. */
  keep(key: Uint8Array, value: T): void {
    // The key is counted once more, because the map also stores it as a string.
    this.#add(nameOf(key), { value, bytes: key.byteLength + this.#bytesOf(value) + overheadBytes });
  }

  /** Evicts a key. Call this before committing a change of the key, even though the commit may fail. */
  drop(key: Uint8Array): void {
    if (this.#young.size + this.#old.size === 0) return;
    const name = nameOf(key);
    this.#youngBytes -= this.#young.get(name)?.bytes ?? 0;
    this.#young.delete(name);
    this.#old.delete(name);
  }

  clear(): void {
    this.#young.clear();
    this.#old.clear();
    this.#youngBytes = 0;
  }

  #add(name: string, kept: CachedValue<T>): void {
    const { maxEntries, maxBytes } = this.#limits;
    const { bytes } = kept;
    if (bytes > maxBytes / 2) return;
    const isFull = this.#youngBytes + bytes > maxBytes / 2 || this.#young.size + 1 > maxEntries / 2;
    if (isFull) this.#age();
    this.#young.set(name, kept);
    this.#youngBytes += bytes;
  }

  #age(): void {
    this.#old = this.#young;
    this.#young = new Map();
    this.#youngBytes = 0;
  }
}

/** Converts a key to a string with one character per byte. */
export function nameOf(key: Uint8Array): string {
  return Buffer.prototype.toString.call(key, 'latin1');
}
