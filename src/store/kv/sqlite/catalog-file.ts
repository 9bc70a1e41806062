/**
 * Manages the SQLite file of the catalog: defines its tables and their version, checks the database before and during
 * use, and translates the errors of SQLite and the file system. docs/formats/catalog-sqlite.md describes every column
 * and the history of the format.
 */
import { accessSync, closeSync, constants, fsyncSync, openSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync, type SQLInputValue } from 'node:sqlite';
import { compareBytes } from '../../../base/bytes.ts';
import { becauseOf } from '../../../base/error-subcodes.ts';
import { CopysetError, type ErrorCode } from '../../../base/errors.ts';
import { damage } from '../single-copy.ts';
import { changeOf, decodeMeta, emptyState, encodeMeta, type Meta, type Row } from './rows.ts';

/**
 * Creates an empty file with mode 0600 and makes its name durable. An existing file is not opened, because closing it
 * again would release the locks that SQLite holds on it in this process. SQLite's own files next to it inherit the
 * mode.
 */
export function createCatalogFile(path: string): void {
  if (identify(path) !== '') return;
  onDisk(path, () => {
    closeSync(openSync(path, 'a', 0o600));
    const directory = openSync(dirname(path), 'r');
    fsyncSync(directory);
    closeSync(directory);
  });
}

/** Returns the device and inode of the database and of its write-ahead log, or '' for a file that is missing. */
export function identifyCatalogFile(path: string): readonly string[] {
  return [path, `${path}-wal`].map(identify);
}

/** Throws `catalog.damaged` if one of the opened files was deleted or replaced. */
export function checkCatalogFile(path: string, opened: readonly string[]): void {
  const now = identifyCatalogFile(path);
  if (now.every((identity, index) => identity === opened[index])) return;
  throw new CopysetError('catalog.damaged', `${path} was deleted or replaced while it was open`);
}

/**
 * The state of the catalog file of a stopped or running server. The revision is 0 if the file is missing, damaged or
 * incomplete.
 */
export type CatalogFileState = {
  readonly revision: number;
  readonly incarnation: string;
  /** The value of the newest write to the requested key range, if the change log still has it. */
  readonly newestValue: Uint8Array | undefined;
};

type KeyBounds = { readonly from: Uint8Array; readonly to: Uint8Array };

export function inspectCatalogFile(path: string, bounds: KeyBounds): CatalogFileState {
  const nothing = { revision: 0, incarnation: '', newestValue: undefined };
  if (identify(path) === '') return nothing;
  let database: DatabaseSync | undefined;
  try {
    database = openConnection(path, { readOnly: true });
    const { revision, incarnation, restoring } = readMeta(database);
    return restoring ? nothing : { revision, incarnation, newestValue: newestValueIn(database, bounds) };
  } catch {
    return nothing; // The server rebuilds an unreadable file from the journals.
  } finally {
    database?.close();
  }
}

function newestValueIn(database: DatabaseSync, { from, to }: KeyBounds): Uint8Array | undefined {
  for (const row of prepareRows(database, 'SELECT revision, change FROM log ORDER BY revision DESC').iterate()) {
    const put = changeOf(row).puts.findLast(({ key }) => compareBytes(key, from) >= 0 && compareBytes(key, to) < 0);
    if (put !== undefined) return put.value;
  }
  return undefined;
}

function identify(path: string): string {
  const found = onDisk(path, () => statSync(path, { throwIfNoEntry: false }));
  return found === undefined ? '' : `${found.dev}:${found.ino}`;
}

/** The letters "CPST", which identify a catalog file in its SQLite header. This value must not change. */
const applicationId = 0x43505354;
const formatVersion = 1;

/** SQLite stores this text, and `checkSchema` compares it, so even its spacing is part of the format. */
const tables = [
  'CREATE TABLE entries (key BLOB PRIMARY KEY, value BLOB NOT NULL, revision INTEGER NOT NULL) STRICT, WITHOUT ROWID',
  'CREATE TABLE log (revision INTEGER PRIMARY KEY, change BLOB NOT NULL) STRICT',
  'CREATE TABLE meta (value BLOB NOT NULL) STRICT',
];

const busyTimeoutMs = 2_000;

export function openConnection(path: string, options: { readOnly: boolean }): DatabaseSync {
  return translated(path, () => {
    const database = new DatabaseSync(path, { readOnly: options.readOnly, timeout: busyTimeoutMs });
    database.exec('PRAGMA trusted_schema = OFF; PRAGMA cell_size_check = ON');
    return database;
  });
}

/** A statement that returns its rows as arrays. */
export type RowStatement = {
  get(...values: SQLInputValue[]): Row | undefined;
  all(...values: SQLInputValue[]): Row[];
  iterate(...values: SQLInputValue[]): Iterable<Row>;
};

export function prepareRows(database: DatabaseSync, sql: string): RowStatement {
  const statement = database.prepare(sql);
  statement.setReturnArrays(true);
  return statement as unknown as RowStatement;
}

/** Creates the tables in an empty file, and checks those of any other file. */
export function ensureSchema(database: DatabaseSync, path: string, incarnation: string): void {
  refuseOldSqlite(String(scalar(database, 'SELECT sqlite_version()')));
  const foundId = scalar(database, 'PRAGMA application_id');
  if (foundId === 0 && scalar(database, 'SELECT count(*) FROM sqlite_schema') === 0) create(database, incarnation);
  checkSchema(database, path);
  checkWritable(database, path);
}

/** Rejects files of other programs and of newer formats. Damage must not be mistaken for either. */
export function checkSchema(database: DatabaseSync, path: string): void {
  const found = prepareRows(database, 'SELECT sql FROM sqlite_schema').all().flat();
  const hasTables = tables.every((table) => found.includes(table));
  const hasId = scalar(database, 'PRAGMA application_id') === applicationId;
  if (!hasId && !hasTables && found.length > 0)
    throw new CopysetError('volume.foreign', `${path} is not the catalog of a store`);
  const { format } = readMeta(database);
  if (format > formatVersion)
    throw new CopysetError(
      'format.unknown_version',
      `${path} has format ${format}, this program knows ${formatVersion}`,
    );
  if (!hasId || !hasTables || scalar(database, 'PRAGMA journal_mode') !== 'wal')
    throw damage(`in ${path} has a damaged header`);
}

/** One byte of the header can make SQLite treat a writable file as read-only. */
function checkWritable(database: DatabaseSync, path: string): void {
  try {
    database.exec('BEGIN; UPDATE meta SET value = value WHERE false; ROLLBACK');
  } catch (error) {
    if (resultCode(error) !== readOnlyCode) throw error;
    for (const suffix of ['', '-wal', '-shm']) onDisk(path, () => accessSync(path + suffix, constants.W_OK));
    throw damage(`in ${path} has a damaged header`);
  }
}

/**
 * Rejects SQLite before 3.51.3, which can damage a file in WAL mode when two connections write or checkpoint at the
 * same time (sqlite.org/wal.html).
 */
export function refuseOldSqlite(version: string): void {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number);
  if (major * 1e6 + minor * 1e3 + patch >= 3_051_003) return;
  throw new CopysetError(
    'unsupported',
    `SQLite ${version} can damage the catalog. Update Node.js to a version with SQLite 3.51.3 or newer`,
  );
}

export function readMeta(database: DatabaseSync): Meta {
  return decodeMeta(scalar(database, 'SELECT value FROM meta'));
}

function create(database: DatabaseSync, incarnation: string): void {
  database.exec('PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; BEGIN IMMEDIATE');
  for (const table of tables) database.exec(table);
  const meta = encodeMeta({ format: formatVersion, incarnation, ...emptyState });
  database.prepare('INSERT INTO meta VALUES (?)').run(meta);
  database.exec(`PRAGMA application_id = ${applicationId}; COMMIT`);
}

export function scalar(database: DatabaseSync, sql: string): unknown {
  return Object.values(database.prepare(sql).get() ?? {})[0];
}

const readOnlyCode = 8;

/** SQLite's result codes (https://sqlite.org/rescode.html). The low byte of an extended code is its primary code. */
const codes: Readonly<Record<number, ErrorCode>> = {
  1: 'catalog.damaged', // ERROR: our statements are fixed, so the file has lost a table or a column
  5: 'busy', // BUSY: another connection held the lock until the timeout
  6: 'busy', // LOCKED
  [readOnlyCode]: 'disk.io', // READONLY: the file or its file system does not take writes
  10: 'disk.io', // IOERR
  11: 'catalog.damaged', // CORRUPT
  13: 'disk.full', // FULL
  14: 'disk.io', // CANTOPEN
  18: 'catalog.damaged', // TOOBIG: no intact row is that large
  19: 'catalog.damaged', // CONSTRAINT: the log already has a revision that is new
  26: 'catalog.damaged', // NOTADB
  4874: 'disk.full', // IOERR_SHMSIZE: no space for the index of the write-ahead log
};

/** Runs `work` and translates its errors. The messages name the file. */
export function translated<T>(path: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw sqliteError(error, path);
  }
}

export function sqliteError(error: unknown, path: string): CopysetError {
  if (error instanceof CopysetError) return error;
  const result = resultCode(error);
  // Node.js refuses to return an integer above 2^53, which no intact row has.
  const isHuge = error instanceof Error && 'code' in error && error.code === 'ERR_OUT_OF_RANGE';
  const code = codes[result] ?? codes[result & 0xff] ?? (isHuge ? 'catalog.damaged' : 'bug');
  const reason = error instanceof Error ? error.message : String(error);
  const details = code === 'disk.full' ? becauseOf('catalog.disk') : {};
  return new CopysetError(code, `${path}: ${reason}`, { cause: error, details });
}

/** Runs file system calls and translates their errors to `disk.full` or `disk.io`. */
export function onDisk<T>(path: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    const full = error instanceof Error && 'code' in error && (error.code === 'ENOSPC' || error.code === 'EDQUOT');
    const details = full ? becauseOf('catalog.disk') : {};
    throw new CopysetError(full ? 'disk.full' : 'disk.io', `${path}: ${String(error)}`, { cause: error, details });
  }
}

function resultCode(error: unknown): number {
  if (!(error instanceof Error && 'errcode' in error)) return 0;
  return typeof error.errcode === 'number' ? error.errcode : 0;
}
