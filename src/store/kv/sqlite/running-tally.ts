/** Adds up all entries in pages, which may be read at different revisions. */
import type { DatabaseSync } from 'node:sqlite';
import { compareBytes, emptyBytes, successor } from '../../../base/bytes.ts';
import { maxBatchWrites } from '../commit-queue.ts';
import type { Entry } from '../kv.ts';
import { checkKeyOrder } from '../single-copy.ts';
import { batchBytes } from '../staging.ts';
import { prepareRows, type RowStatement } from './catalog-file.ts';
import { count, entryOf, selectEntries, type Tally } from './rows.ts';

/** A row that a transaction has added or removed. `stored` ends with its checksum. */
export type RowChange = {
  readonly key: Uint8Array;
  readonly stored: Uint8Array;
  readonly sign: 1 | -1;
  readonly removed?: Entry;
};

/** A scan that receives the rows of each commit. */
export type Follower = { follow(changes: readonly RowChange[]): void };

/** A small row counts as this large, which limits the rows of a page. */
const minRowBytes = 4096;
/** A page catches up on at most two batches of commits. */
const maxExtraBytes = 2 * maxBatchWrites * minRowBytes;

export class RunningTally {
  /** The tally of the rows before `#from`, as they are now. */
  readonly tally: Tally = { records: 0, digest: 0 };
  readonly #rows: RowStatement;
  #from: Uint8Array | undefined = emptyBytes;
  /** A page grows by what was added ahead of it, so that writers cannot outrun the scan. */
  #addedBytes = 0;

  constructor(database: DatabaseSync) {
    this.#rows = prepareRows(database, `${selectEntries} WHERE key >= ? ORDER BY key`);
  }

  /** The key at which the next page starts, or undefined after the last page. */
  get from(): Uint8Array | undefined {
    return this.#from;
  }

  hasPassed(key: Uint8Array): boolean {
    return this.#from === undefined || compareBytes(key, this.#from) < 0;
  }

  /** Call this for each commit between two pages. */
  follow(changes: readonly RowChange[]): void {
    for (const { key, stored, sign } of changes) {
      if (this.hasPassed(key)) count(this.tally, stored, sign);
      else this.#addedBytes += sign * Math.max(minRowBytes, stored.byteLength);
    }
  }

  /** The row after the page is verified too, because a search could skip it. */
  readPage(): Entry[] {
    if (this.#from === undefined) return [];
    const extraBytes = Math.min(maxExtraBytes, Math.max(0, this.#addedBytes));
    let leftBytes = batchBytes + extraBytes;
    this.#addedBytes = Math.max(0, this.#addedBytes - extraBytes);
    const entries: Entry[] = [];
    let hasMore = false;
    for (const row of this.#rows.iterate(this.#from)) {
      const entry = entryOf(row);
      entries.push(entry);
      hasMore = leftBytes <= 0;
      if (hasMore) break;
      count(this.tally, row[0], 1);
      leftBytes -= Math.max(minRowBytes, entry.value.byteLength);
    }
    checkKeyOrder(entries, { from: this.#from });
    if (hasMore) entries.pop();
    this.#from = hasMore ? successor((entries.at(-1) as Entry).key) : undefined;
    return entries;
  }
}
