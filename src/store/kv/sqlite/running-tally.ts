/** Adds up all entries in pages, which may be read at different revisions. */
import type { DatabaseSync } from 'node:sqlite';
import { compareBytes, emptyBytes, successor } from '../../../base/bytes.ts';
import type { Entry } from '../kv.ts';
import { checkKeyOrder } from '../single-copy.ts';
import { batchBytes } from '../staging.ts';
import { prepareRows, type RowStatement } from './catalog-file.ts';
import { count, entryOf, selectEntries, type Tally } from './rows.ts';

/** A row that a transaction has added or removed. `stored` ends with its checksum. */
export type RowChange = { readonly key: Uint8Array; readonly stored: Uint8Array; readonly sign: 1 | -1 };

/** A small row counts as this large, which limits the rows of a page. */
const minRowBytes = 4096;

export class RunningTally {
  /** The tally of the rows before `#from`, as they are now. */
  readonly tally: Tally = { records: 0, digest: 0 };
  readonly #rows: RowStatement;
  #from: Uint8Array = emptyBytes;
  /** A page grows by what was added ahead of it, so that writers cannot outrun the scan. */
  #addedBytes = 0;

  constructor(database: DatabaseSync) {
    this.#rows = prepareRows(database, `${selectEntries} WHERE key >= ? ORDER BY key`);
  }

  /** Call this for each commit between two pages. */
  follow(changes: readonly RowChange[]): void {
    for (const { key, stored, sign } of changes) {
      if (compareBytes(key, this.#from) < 0) count(this.tally, stored, sign);
      else this.#addedBytes += sign * Math.max(minRowBytes, stored.byteLength);
    }
  }

  /** Returns whether there are more rows. The first of them is verified too, because a search could skip it. */
  readPage(): boolean {
    let leftBytes = batchBytes + Math.max(0, this.#addedBytes);
    this.#addedBytes = 0;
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
    if (hasMore) this.#from = successor((entries.at(-2) as Entry).key);
    return hasMore;
  }
}
