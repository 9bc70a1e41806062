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
import { entryOf, type Row, selectEntries } from './rows.ts';

export class Searches {
  readonly #next: RowStatement;
  readonly #previous: RowStatement;
  readonly #around: RowStatement;

  /** The limits are part of the text, because SQLite plans a query again whenever its limit is bound. */
  constructor(database: DatabaseSync) {
    const next = `${selectEntries} WHERE key >= ? ORDER BY key LIMIT 2`;
    const previous = `${selectEntries} WHERE key < ? ORDER BY key DESC LIMIT 1`;
    this.#next = prepareRows(database, next);
    this.#previous = prepareRows(database, previous);
    this.#around = prepareRows(database, `SELECT * FROM (${previous}) UNION ALL SELECT * FROM (${next})`);
  }

  find(key: Uint8Array): { readonly entry: Entry; readonly row: Row } | undefined {
    const row = this.#next.get(key);
    if (row !== undefined) {
      const entry = entryOf(row);
      if (equalBytes(entry.key, key)) return { entry, row };
      checkKeyOrder([entry], { from: key });
    }
    this.verifyRowBefore(key);
    return undefined;
  }

  /** Returns the first two entries in [from, to). */
  firstTwo(from: Uint8Array, to: Uint8Array | undefined): Entry[] {
    const entries = this.#around.all(from, from).map(entryOf);
    if (entries[0] !== undefined && compareBytes(entries[0].key, from) < 0) entries.shift();
    if (entries.length > 2) throw damage('has a record out of order');
    checkKeyOrder(entries, { from });
    return entries.filter(({ key }) => to === undefined || compareBytes(key, to) < 0);
  }

  verifyRowBefore(key: Uint8Array): void {
    const row = this.#previous.get(key);
    if (row !== undefined && compareBytes(entryOf(row).key, key) >= 0) throw damage('has a record out of order');
  }
}
