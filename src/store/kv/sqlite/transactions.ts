/**
 * Write transactions and their failures. A transaction that finds the disk full has no effect and is retried with the
 * space of the reserve. After any other failure the state of the file is unknown, so all reads and writes are rejected
 * until it is opened again or rebuilt.
 */

import { closeSync, openSync, rmSync, statfsSync, statSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';
import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { spaceOf } from '../../../base/os/space.ts';
import { withChecksum } from '../checksum.ts';
import type { MutableState } from '../evaluate.ts';
import type { Change, Entry, KvStatus, Put, Revision } from '../kv.ts';
import { firstPage } from '../pages.ts';
import {
  checkCatalogFile,
  identifyCatalogFile,
  onDisk,
  prepareRows,
  readMeta,
  scalar,
  sqliteError,
  translated,
} from './catalog-file.ts';
import { Gaps } from './gaps.ts';
import { nameOf } from './read-cache.ts';
import { count, emptyState, encodeLogged, encodeMeta, type Meta } from './rows.ts';
import type { Follower, RowChange } from './running-tally.ts';
import { type FoundRow, Searches } from './searches.ts';

export type TransactionOptions = {
  readonly path: string;
  readonly reserveBytes: number;
  /** Called once, on the first failure. */
  readonly onFailure: (failure: CopysetError) => void;
};

/** About the size at which SQLite checkpoints by default. */
export const checkpointBytes = 4 * 1024 * 1024;
export const pageBytes = 4096;
/** Pages that a transaction changes besides those of its rows. */
const overheadBytes = 5 * pageBytes;
/** Free pages returned to the file system per call. */
const vacuumPages = 256;
/** The file keeps this many free pages for new records, or a quarter of its size if that is more. */
const minSparePages = 2048;
const deletesPerStep = 512;

export class Transactions {
  readonly #path: string;
  readonly #writer: SqliteWriter;
  readonly #opened: readonly string[];
  readonly #reserve: Reserve;
  readonly #onFailure: TransactionOptions['onFailure'];
  #uncheckpointedBytes = 0;
  #failure: CopysetError | undefined;

  constructor(database: DatabaseSync, { path, reserveBytes, onFailure }: TransactionOptions) {
    this.#path = path;
    this.#writer = new SqliteWriter(database);
    this.#opened = identifyCatalogFile(path);
    this.#reserve = new Reserve(path, reserveBytes);
    this.#reserve.take();
    this.#onFailure = onFailure;
  }

  get isFull(): boolean {
    return this.#reserve.isMissing;
  }

  /** The state after the last commit. */
  get meta(): Meta {
    return this.#writer.committed;
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  get hasExcessPages(): boolean {
    return this.read(() => this.#writer.hasExcessPages);
  }

  /** Tells the follower about all commits, until the result is disposed of. */
  inform(follower: Follower): Disposable {
    this.#writer.followers.add(follower);
    return { [Symbol.dispose]: () => this.#writer.followers.delete(follower) };
  }

  /** The number of restores that have begun. */
  get restores(): number {
    return this.#writer.restores;
  }

  refuseFailed(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Starts a transaction and runs `work` in it. End it with `commit` or `rollback`, unless this throws. */
  begin<T>(work: (writer: SqliteWriter) => T): T {
    return this.#onReserve(() => this.#begin(work));
  }

  /**
   * Commits the open transaction. `bytes` estimates how much it wrote. If the disk is full, `again` is called to repeat
   * the whole transaction.
   */
  commit(bytes: number, again: (writer: SqliteWriter) => void): void {
    this.#onReserve(
      () => this.#commit(bytes),
      () => this.run(again, bytes),
    );
  }

  rollback(): void {
    translated(this.#path, () => this.#writer.rollback());
  }

  /** Runs `work` in a complete transaction. */
  run<T>(work: (writer: SqliteWriter) => T, bytes = 0): T {
    return this.#onReserve(() => {
      const result = this.#begin(work);
      this.#commit(bytes);
      return result;
    });
  }

  /** Throws `catalog.damaged` if the files were deleted or replaced. */
  checkFiles(): void {
    checkCatalogFile(this.#path, this.#opened);
  }

  /** Runs a read. Damage and I/O errors are considered permanent, so they make the whole store fail. */
  read<T>(work: () => T): T {
    try {
      return work();
    } catch (error) {
      throw this.failOnDamage(error);
    }
  }

  failOnDamage(cause: unknown): CopysetError {
    const error = sqliteError(cause, this.#path);
    if (isCopysetError(error, 'catalog.damaged', 'disk.io')) this.fail(error);
    return error;
  }

  /** Returns free pages to the file system and creates the reserve again if there is enough space. */
  regainReserve(): void {
    try {
      this.run((writer) => writer.vacuum(vacuumPages));
      this.#checkpoint();
      this.#reserve.take();
    } catch (error) {
      if (!isCopysetError(error, 'disk.full')) throw error; // If the disk is still full, a later call tries again.
    }
  }

  fail(failure: CopysetError): void {
    if (this.#failure !== undefined) return;
    this.#failure = failure;
    this.#onFailure(failure);
  }

  /** Closes the connection. If the store has already failed, an error of the final sync is ignored. */
  close(): void {
    try {
      translated(this.#path, () => this.#writer.close());
    } catch (error) {
      if (!this.hasFailed) throw error;
    }
  }

  #begin<T>(work: (writer: SqliteWriter) => T): T {
    return this.#orRollback(() => {
      this.#writer.begin();
      const result = work(this.#writer);
      this.#writer.saveMeta();
      return result;
    });
  }

  /** A COMMIT that finds the disk full has no effect. After any other error its outcome is unknown. */
  #commit(bytes: number): void {
    this.#orRollback(() => this.checkFiles());
    try {
      this.#orRollback(() => this.#writer.commit());
    } catch (error) {
      if (isCopysetError(error, 'disk.full', 'busy')) throw error;
      this.fail(sqliteError(error, this.#path));
      throw new CopysetError('kv.unknown_outcome', `${this.#path}: a commit failed`, { cause: error });
    }
    this.#uncheckpointedBytes += bytes + overheadBytes;
    if (this.#uncheckpointedBytes >= checkpointBytes) this.#checkpoint();
  }

  #orRollback<T>(work: () => T): T {
    try {
      return work();
    } catch (cause) {
      const error = this.failOnDamage(cause);
      this.#writer.rollback();
      throw error;
    }
  }

  /** Runs `first`. If the disk is full, frees the reserve and runs `again`. The failed attempt had no effect. */
  #onReserve<T>(first: () => T, again: () => T = first): T {
    try {
      return first();
    } catch (error) {
      if (!isCopysetError(error, 'disk.full') || !this.#reserve.give()) throw error;
      this.#checkpoint();
      return again();
    }
  }

  /**
   * Checkpoints the write-ahead log. Commits stay valid if that fails. If the disk is full or the file is busy, the
   * checkpoint is retried later. Any other error makes the store fail.
   */
  #checkpoint(): void {
    try {
      this.#onReserve(() => translated(this.#path, () => this.#writer.checkpoint()));
      this.#uncheckpointedBytes = 0;
    } catch (error) {
      if (!isCopysetError(error, 'disk.full', 'busy')) this.fail(sqliteError(error, this.#path));
    }
  }
}

/**
 * The only connection that writes. A staged batch is an open transaction, invisible to readers until its COMMIT.
 */
export class SqliteWriter implements MutableState {
  readonly followers = new Set<Follower>();
  restores = 0;
  readonly #database: DatabaseSync;
  readonly #begin: StatementSync;
  readonly #commit: StatementSync;
  readonly #searches: Searches;
  readonly #gaps = new Gaps();
  /** The rows that the open transaction has read and not changed. Most commits expect the same bucket and layout. */
  readonly #expected = new Map<string, FoundRow>();
  readonly #put: StatementSync;
  readonly #delete: StatementSync;
  readonly #log: StatementSync;
  readonly #saveMeta: StatementSync;
  #committed: Meta;
  /** The rows that the open transaction has changed. */
  #changed: RowChange[] = [];
  /** The state within the open transaction. */
  #meta: { -readonly [Name in keyof Meta]: Meta[Name] };

  constructor(database: DatabaseSync) {
    this.#database = database;
    this.#begin = database.prepare('BEGIN IMMEDIATE');
    this.#commit = database.prepare('COMMIT');
    this.#searches = new Searches(database, this.#gaps);
    this.#put = database.prepare('REPLACE INTO entries (key, value, revision) VALUES (?, ?, ?)');
    this.#delete = database.prepare('DELETE FROM entries WHERE key = ?');
    this.#log = database.prepare('INSERT INTO log (revision, change) VALUES (?, ?)');
    this.#saveMeta = database.prepare('UPDATE meta SET value = ?');
    this.#committed = readMeta(database);
    this.#meta = { ...this.#committed };
  }

  get committed(): Meta {
    return this.#committed;
  }

  get hasExcessPages(): boolean {
    const pages = Number(scalar(this.#database, 'PRAGMA page_count'));
    return Number(scalar(this.#database, 'PRAGMA freelist_count')) > Math.max(minSparePages, pages / 4);
  }

  begin(): void {
    this.#begin.run();
    this.#gaps.clear();
    this.#expected.clear();
    this.#changed = [];
    this.#meta = { ...this.#committed };
  }

  /** Call this after the last change of a transaction. SQLite writes no page if the row stays the same. */
  saveMeta(): void {
    this.#saveMeta.run(encodeMeta(this.#meta));
  }

  commit(): void {
    this.#commit.run();
    this.#committed = this.#meta;
    for (const follower of this.followers) follower.follow(this.#changed);
    this.#changed = [];
  }

  /** Does nothing if SQLite already rolled back, as it does after some errors. */
  rollback(): void {
    if (this.#database.isTransaction) this.#database.exec('ROLLBACK');
  }

  /** Copies what it can from the write-ahead log to the database and syncs it, without waiting for readers. */
  checkpoint(): void {
    this.#database.exec('PRAGMA wal_checkpoint(PASSIVE)');
  }

  /** Truncates the file by up to this many free pages. */
  vacuum(pages: number): void {
    this.#database.exec(`PRAGMA incremental_vacuum(${pages})`);
  }

  value(key: Uint8Array): Uint8Array | undefined {
    const name = nameOf(key);
    const found = this.#expected.get(name) ?? this.#searches.find(key);
    if (found !== undefined) this.#expected.set(name, found);
    return found?.entry.value;
  }

  hasAny(from: Uint8Array, to: Uint8Array): boolean {
    return this.#searches.firstTwo(from, to).length > 0;
  }

  put(put: Put, revision: Revision): void {
    this.#uncount(put.key);
    this.#insert(put, revision);
  }

  delete(key: Uint8Array): boolean {
    const exists = this.#uncount(key);
    if (exists) this.#delete.run(key);
    return exists;
  }

  record(change: Change): void {
    const logged = encodeLogged(change);
    this.#log.run(change.revision, logged);
    this.#meta.logBytes += logged.byteLength;
    this.#meta.revision = change.revision;
  }

  /** The keys must be new. */
  insertEntries(entries: readonly Entry[]): void {
    for (const entry of entries) this.#insert(entry, entry.revision);
  }

  trimTo(revision: Revision): void {
    this.#meta.trimmedTo = Math.max(this.#meta.trimmedTo, revision);
  }

  /** Deletes a page of the oldest changes, but none after `upTo`. Returns false if there was nothing to delete. */
  forget(upTo: Revision): boolean {
    const oldest = 'SELECT revision, length(change) FROM log WHERE revision <= ? ORDER BY revision LIMIT ?';
    const rows = firstPage(prepareRows(this.#database, oldest).all(upTo, deletesPerStep), ([, bytes]) => Number(bytes));
    if (rows.length === 0) return false;
    for (const [, bytes] of rows) this.#meta.logBytes = Math.max(0, this.#meta.logBytes - Number(bytes));
    return this.#database.prepare('DELETE FROM log WHERE revision <= ?').run(Number(rows.at(-1)?.[0])).changes > 0;
  }

  /** Marks the file as incomplete until `endRestore`. Then call `clearSome` until it returns false. */
  beginRestore(): void {
    this.restores += 1;
    this.#meta = { ...this.#meta, ...emptyState, restoring: true };
  }

  /** Deletes a part of the content, and returns false once the tables are empty. */
  clearSome(): boolean {
    const some = `DELETE FROM entries WHERE key IN (SELECT key FROM entries LIMIT ${deletesPerStep})`;
    if (this.forget(Number.MAX_SAFE_INTEGER) || this.#database.prepare(some).run().changes > 0) return true;
    // Rows with damaged keys may be left.
    this.#database.exec('DELETE FROM entries; DELETE FROM log');
    return false;
  }

  endRestore({ revision, incarnation }: KvStatus): void {
    this.#meta = { ...this.#meta, revision, trimmedTo: revision, incarnation, restoring: false };
  }

  close(): void {
    this.#database.close();
  }

  #insert({ key, value }: Put, revision: Revision): void {
    const stored = withChecksum(key, value, revision);
    this.#gaps.noteInsert(key);
    this.#put.run(key, stored, revision);
    this.#count({ key, stored, sign: 1 });
  }

  #count(change: RowChange): void {
    count(this.#meta, change.stored, change.sign);
    this.#changed.push(change);
  }

  /**
   * Removes the key's row from the tally, and returns whether there is one. If that row was lost or is outdated, the
   * tally stays wrong, so overwriting a record cannot hide that it was read wrongly.
   */
  #uncount(key: Uint8Array): boolean {
    const name = nameOf(key);
    const found = this.#expected.get(name) ?? this.#searches.find(key);
    this.#expected.delete(name);
    if (found !== undefined) this.#count({ key, stored: found.row[0] as Uint8Array, sign: -1, removed: found.entry });
    return found !== undefined;
  }
}

/**
 * A file of zeros next to the database that reserves disk space. Even a delete needs space, because it is first written
 * to SQLite's write-ahead log. The file is deleted when the disk is full, and created again when twice its size is
 * free.
 */
export class Reserve {
  readonly #path: string;
  readonly #bytes: number;
  #isHeld: boolean;

  /** If `bytes` is 0, there is no reserve. */
  constructor(databasePath: string, bytes: number) {
    this.#path = `${databasePath}-reserve`;
    this.#bytes = bytes;
    this.#isHeld = (statSync(this.#path, { throwIfNoEntry: false })?.size ?? 0) >= bytes;
  }

  get isMissing(): boolean {
    return !this.#isHeld;
  }

  /** Deletes the file to free its space; returns false if there was none. */
  give(): boolean {
    if (this.#bytes === 0 || !this.#isHeld) return false;
    this.#isHeld = false;
    onDisk(this.#path, () => rmSync(this.#path, { force: true }));
    return true;
  }

  /** Creates the file if twice its size is free. */
  take(): void {
    if (this.#isHeld || !this.#hasSpace()) return;
    onDisk(this.#path, () => fill(this.#path, this.#bytes));
    this.#isHeld = true;
  }

  #hasSpace(): boolean {
    const { freeBytes } = spaceOf(onDisk(this.#path, () => statfsSync(dirname(this.#path))));
    return freeBytes >= 2 * this.#bytes;
  }
}

/**
 * Writes a file of zeros. If that fails, for example because another program has used up the space, the partial file is
 * deleted.
 */
function fill(path: string, bytes: number): void {
  const zeros = new Uint8Array(Math.min(bytes, 1024 * 1024));
  const file = openSync(path, 'w', 0o600);
  try {
    for (let left = bytes; left > 0; left -= zeros.byteLength)
      writeSync(file, zeros, 0, Math.min(left, zeros.byteLength));
  } catch (error) {
    rmSync(path, { force: true });
    throw error;
  } finally {
    closeSync(file);
  }
}
