/**
 * The cache of small blocks in memory. Blocks are immutable and named by their content, so an entry is never stale.
 * Bytes in block memory are copied, so the caller can give them back. Other bytes passed to `put` must not change
 * afterwards, and bytes from `get` must not be changed.
 */
import { assert } from '../../base/assert.ts';
import { copyOf } from '../../base/bytes.ts';
import type { CounterSeries, Metrics } from '../../base/observe/metrics/metrics.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';

export type MemoryCacheOptions = {
  /** The capacity, including the overhead of each entry. A capacity of 0 disables the cache. */
  readonly capacityBytes: number;
  readonly metrics?: Metrics;
};

/**
 * The memory that an entry needs besides its data: the name, the map entries, the list node and the array object.
 * Measurements showed 600 bytes of heap and 800 to 1,400 bytes of process memory.
 */
const overheadBytes = 1024;
/** The fraction by which a cached buffer may be larger than the block inside it. */
const maxSlackFraction = 1 / 8;

export class MemoryCache {
  readonly #sieve: Sieve<BlockName>;
  readonly #blocks = new Map<BlockName, Uint8Array>();
  readonly #hitBytes: CounterSeries | undefined;
  readonly #missBytes: CounterSeries | undefined;
  #hits = 0;
  #misses = 0;

  constructor({ capacityBytes, metrics }: MemoryCacheOptions) {
    this.#sieve = new Sieve(capacityBytes);
    this.#hitBytes = metrics
      ?.counter('copyset_cache_hit_bytes_total', 'Bytes that were read from the memory cache.')
      .with({});
    this.#missBytes = metrics
      ?.counter('copyset_cache_miss_bytes_total', 'Bytes that the memory cache did not have.')
      .with({});
    metrics?.observed('copyset_cache_used_bytes', 'Bytes in the memory cache.', () => [{ value: this.usedBytes }]);
    metrics?.observed('copyset_cache_hits', 'Reads that the memory cache answered.', () => [{ value: this.#hits }]);
    metrics?.observed('copyset_cache_misses', 'Reads that the memory cache could not answer.', () => [
      { value: this.#misses },
    ]);
  }

  get usedBytes(): number {
    return this.#sieve.usedBytes;
  }

  get(name: BlockName): Uint8Array | undefined {
    if (!this.#sieve.hit(name)) return undefined;
    const bytes = this.#blocks.get(name);
    this.#hits++;
    this.#hitBytes?.add(bytes?.byteLength);
    return bytes;
  }

  /** Stores a block after `get` did not find it, and counts the miss. A block that is too large is not stored. */
  put(name: BlockName, bytes: Uint8Array): void {
    this.#misses++;
    this.#missBytes?.add(bytes.byteLength);
    this.#insert(name, bytes);
  }

  /** Stores a block before anyone requests it, without counting a miss. `read` is called only if it is not cached. */
  keep(name: BlockName, read: () => Uint8Array): void {
    if (!this.#sieve.has(name)) this.#insert(name, read());
  }

  #insert(name: BlockName, bytes: Uint8Array): void {
    const isOwn = !(bytes.buffer instanceof SharedArrayBuffer) && fillsItsMemory(bytes);
    const cost = (isOwn ? bytes.buffer : bytes).byteLength + overheadBytes;
    const evicted = this.#sieve.insert(name, cost);
    if (evicted === undefined) return;
    for (const each of evicted) this.#blocks.delete(each);
    this.#blocks.set(name, isOwn ? bytes : copyOf(bytes));
  }
}

/**
 * Whether the bytes fill most of their buffer. Caching a view of a much larger buffer would keep all of it in memory,
 * so such a view is copied.
 */
function fillsItsMemory(bytes: Uint8Array): boolean {
  return bytes.byteLength * (1 + maxSlackFraction) >= bytes.buffer.byteLength;
}

type Node<Key> = {
  readonly key: Key;
  readonly bytes: number;
  marked: boolean;
  older: Node<Key> | undefined;
  newer: Node<Key> | undefined;
};

/**
 * The eviction policy SIEVE (Zhang et al., NSDI 2024). Entries are queued in order of arrival and never move. A hit
 * flags its entry. To evict, a pointer called the hand walks from the oldest entry towards the newest, clears flags,
 * and removes the first unmarked entry. A scan is therefore evicted as fast as it arrives, while entries in use stay.
 *
 * In the paper, the hand can follow new entries forever, and never return to those that were popular long ago. So an
 * entry that comes back soon after its eviction starts with a flag, much like a hit in the ghost queue of S3-FIFO.
 */
export class Sieve<Key> {
  readonly capacityBytes: number;
  readonly #nodes = new Map<Key, Node<Key>>();
  #oldest: Node<Key> | undefined;
  #newest: Node<Key> | undefined;
  #hand: Node<Key> | undefined;
  #usedBytes = 0;
  /** The evicted keys in two generations, each of which ends at half of the capacity. */
  #ghosts = { older: new Set<Key>(), newer: new Set<Key>(), newerBytes: 0 };

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  get size(): number {
    return this.#nodes.size;
  }

  has(key: Key): boolean {
    return this.#nodes.has(key);
  }

  /** Marks the entry as used; returns false if it is not cached. */
  hit(key: Key): boolean {
    const node = this.#nodes.get(key);
    if (node !== undefined) node.marked = true;
    return node !== undefined;
  }

  /** Adds an entry and returns the evicted keys. Returns undefined if the entry already exists or can never fit. */
  insert(key: Key, bytes: number): Key[] | undefined {
    if (bytes > this.capacityBytes || this.#nodes.has(key)) return undefined;
    const marked = this.#ghosts.newer.has(key) || this.#ghosts.older.has(key);
    const evicted: Key[] = [];
    while (this.#usedBytes + bytes > this.capacityBytes) evicted.push(this.#evict());
    this.#append({ key, bytes, marked, older: this.#newest, newer: undefined });
    return evicted;
  }

  #append(node: Node<Key>): void {
    if (this.#newest !== undefined) this.#newest.newer = node;
    this.#oldest ??= node;
    this.#newest = node;
    this.#nodes.set(node.key, node);
    this.#usedBytes += node.bytes;
  }

  #evict(): Key {
    let node = this.#hand ?? this.#oldest;
    while (node?.marked) {
      node.marked = false;
      node = node.newer ?? this.#oldest;
    }
    assert(node !== undefined, 'used space belongs to an entry');
    this.#hand = node;
    this.#unlink(node);
    this.#remember(node);
    return node.key;
  }

  #remember({ key, bytes }: Node<Key>): void {
    this.#ghosts.newer.add(key);
    this.#ghosts.newerBytes += bytes;
    if (this.#ghosts.newerBytes >= this.capacityBytes / 2)
      this.#ghosts = { older: this.#ghosts.newer, newer: new Set(), newerBytes: 0 };
  }

  #unlink(node: Node<Key>): void {
    if (this.#hand === node) this.#hand = node.newer;
    if (node.older === undefined) this.#oldest = node.newer;
    else node.older.newer = node.newer;
    if (node.newer === undefined) this.#newest = node.older;
    else node.newer.older = node.older;
    this.#nodes.delete(node.key);
    this.#usedBytes -= node.bytes;
  }
}
