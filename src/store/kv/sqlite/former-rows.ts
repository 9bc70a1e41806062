/**
 * Keeps the rows that were replaced or deleted before a snapshot reached them. They may be as many as the catalog has,
 * so they are in a scratch database. Its file has no name once it is open, and its space returns even after a crash.
 */
import { rmSync, writeFileSync } from 'node:fs';
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import { compareBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { withChecksum } from '../checksum.ts';
import type { Entry } from '../kv.ts';
import { prepareRows, type RowStatement } from './catalog-file.ts';
import { entryOf, selectEntries } from './rows.ts';

export class FormerRows {
  readonly #path: string;
  #database: DatabaseSync | undefined;
  #statements: { readonly insert: StatementSync; readonly select: RowStatement } | undefined;
  #failure: unknown;

  constructor(catalogPath: string) {
    this.#path = `${catalogPath}-scratch`;
  }

  /** A commit calls this method, so a failure is thrown only by the next read. */
  add({ key, value, revision }: Entry): void {
    if (this.#failure !== undefined) return;
    try {
      this.#statements ??= this.#open();
      this.#statements.insert.run(key, withChecksum(key, value, revision), revision);
    } catch (error) {
      this.#failure = error;
      this.close();
    }
  }

  /** Merges the rows in [from, to) with `others`, in key order. A failure says nothing about the catalog. */
  *mergedWith(others: readonly Entry[], from: Uint8Array, to: Uint8Array | undefined): Generator<Entry> {
    let at = 0;
    try {
      for (const row of this.#statements?.select.iterate(from) ?? []) {
        const entry = entryOf(row);
        if (to !== undefined && compareBytes(entry.key, to) >= 0) break;
        for (; at < others.length && compareBytes((others[at] as Entry).key, entry.key) < 0; at++)
          yield others[at] as Entry;
        yield entry;
      }
    } catch (error) {
      this.#failure ??= error;
    }
    const cause = this.#failure;
    if (cause instanceof Error)
      throw new CopysetError('busy', `a snapshot cannot use ${this.#path}: ${cause.message}`, { cause });
    yield* others.slice(at);
  }

  close(): void {
    if (this.#database?.isOpen) this.#database.close();
  }

  /** The transaction is never committed, so SQLite writes only what exceeds its cache. */
  #open() {
    writeFileSync(this.#path, '', { mode: 0o600 });
    try {
      const database = new DatabaseSync(this.#path);
      this.#database = database;
      database.exec(`
        PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN EXCLUSIVE;
        CREATE TABLE entries (key BLOB PRIMARY KEY, value BLOB, revision INTEGER) WITHOUT ROWID`);
      return {
        insert: database.prepare('INSERT INTO entries VALUES (?, ?, ?)'),
        select: prepareRows(database, `${selectEntries} WHERE key >= ? ORDER BY key`),
      };
    } finally {
      rmSync(this.#path, { force: true });
    }
  }
}
