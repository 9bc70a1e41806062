/**
 * An in-memory cache of the records that nearly every request reads and that seldom change. It saves round trips to the
 * database. The cache follows the commits of its own process; call `clear` after those of other processes.
 */

import { BoundedMap } from '../../base/collections/bounded-map.ts';
import type { Commit, CommitResult, Entry } from '../kv/kv.ts';
import { keyPrefixes } from './codec.ts';

const { bucket, accessKey } = keyPrefixes;
const cachedKinds: readonly string[] = [bucket, accessKey];
const maxRecords = 1_000;

export class RecordCache {
  readonly #records = new BoundedMap<string, Entry>(maxRecords);
  /** Increases whenever records are evicted. The result of a read that overlaps an eviction is not cached. */
  #evictions = 0;

  /**
   * Returns the cached record, or calls `read` if the record is not cached. The absence of a record is never cached.
   */
  async get(key: Uint8Array, read: () => Promise<Entry | undefined>): Promise<Entry | undefined> {
    const name = nameOf(key);
    if (name === undefined) return read();
    const cached = this.#records.get(name);
    if (cached !== undefined) return cached;
    const evictions = this.#evictions;
    const entry = await read();
    if (entry === undefined || evictions !== this.#evictions) return entry;
    this.#records.set(name, entry);
    return entry;
  }

  /** Calls `run` to execute the commit. Evicts the records that it changes, and one that was not as it expected. */
  async commit(commit: Commit, run: () => Promise<CommitResult>): Promise<CommitResult> {
    const { put = [], delete: deletes = [], expect = [] } = commit;
    const changed = [...put.map(({ key }) => key), ...deletes];
    this.#evict(changed);
    try {
      const result = await run();
      const failed = result.committed ? undefined : expect[result.failed];
      if (failed !== undefined && 'key' in failed) this.#evict([failed.key]);
      return result;
    } finally {
      this.#evict(changed);
    }
  }

  clear(): void {
    this.#evictions += 1;
    this.#records.clear();
  }

  #evict(keys: readonly Uint8Array[]): void {
    for (const name of keys.flatMap((key) => nameOf(key) ?? [])) {
      this.#evictions += 1;
      this.#records.delete(name);
    }
  }
}

/** Returns the key as a string, or undefined if records of this kind are not cached. */
function nameOf(key: Uint8Array): string | undefined {
  if (!cachedKinds.includes(String.fromCharCode(key[0] ?? 0))) return undefined;
  return Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString('latin1');
}
