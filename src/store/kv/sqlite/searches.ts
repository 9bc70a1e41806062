/**
 * Searches for keys, and verifies that the others are really absent. A damaged key is no longer found, and it also
 * misleads searches for other keys. But a binary search always ends between two rows that it has compared. If it was
 * misled, one of those two is the damaged row.
 */
import type { DatabaseSync } from 'node:sqlite';
import { compareBytes, equalBytes } from '../../../base/bytes.ts';
import type { Entry } from '../kv.ts';
import { checkKeyOrder, damage } from '../single-copy.ts';
import { prepareRows, type RowStatement } from './catalog-file.ts';
import type { Gaps } from './gaps.ts';
import { entryOf, type Row, selectEntries } from './rows.ts';

export type FoundRow = { readonly entry: Entry; readonly row: Row };

export class Searches {
  readonly #gaps: Gaps;
  readonly #next: RowStatement;
  readonly #previous: RowStatement;
  readonly #around: RowStatement;

  /** The owner of `gaps` must tell them about each key that becomes visible to this connection. */
  constructor(database: DatabaseSync, gaps: Gaps) {
    this.#gaps = gaps;
    // The limits are part of the text, because SQLite plans a query again whenever its limit is bound.
    const next = `${selectEntries} WHERE key >= ? ORDER BY key LIMIT 2`;
    const previous = `${selectEntries} WHERE key < ? ORDER BY key DESC LIMIT 1`;
    this.#next = prepareRows(database, next);
    this.#previous = prepareRows(database, previous);
    this.#around = prepareRows(database, `SELECT * FROM (${previous}) UNION ALL SELECT * FROM (${next})`);
  }

  find(key: Uint8Array): FoundRow | undefined {
    if (this.#gaps.lacks(key)) return undefined;
    const row = this.#next.get(key);
    const entry = row && entryOf(row);
    if (row !== undefined && entry !== undefined) {
      if (equalBytes(entry.key, key)) return { entry, row };
      checkKeyOrder([entry], { from: key });
    }
    this.#gaps.add({ after: this.verifyRowBefore(key), before: entry?.key });
    return undefined;
  }

  /** Returns the first two entries in [from, to). */
  firstTwo(from: Uint8Array, to: Uint8Array | undefined): Entry[] {
    if (this.#gaps.lacksRange(from, to)) return [];
    const entries = this.#around.all(from, from).map(entryOf);
    const previous = entries[0] !== undefined && compareBytes(entries[0].key, from) < 0 ? entries.shift() : undefined;
    if (entries.length > 2) throw damage('has a record out of order');
    checkKeyOrder(entries, { from });
    const inRange = entries.filter(({ key }) => to === undefined || compareBytes(key, to) < 0);
    if (inRange.length === 0) this.#gaps.add({ after: previous?.key, before: entries[0]?.key });
    return inRange;
  }

  /** Returns the key of that row, if there is one. */
  verifyRowBefore(key: Uint8Array): Uint8Array | undefined {
    const row = this.#previous.get(key);
    const previous = row && entryOf(row).key;
    if (previous !== undefined && compareBytes(previous, key) >= 0) throw damage('has a record out of order');
    return previous;
  }
}
