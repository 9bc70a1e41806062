/**
 * Manages the SQLite file of the catalog: defines its tables and their version, checks the database before and during
 * use, and translates the errors of SQLite and the file system. docs/formats/catalog-sqlite.md describes every column
 * and the history of the format.
 */
import { closeSync, fsyncSync, openSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { CopysetError, type ErrorCode } from '../../../base/errors.ts';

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
 * Reads the whole file and rejects with `catalog.damaged` at the first problem. This is safe while a server uses the
 * file.
 */
export async function quickCheck(path: string): Promise<void> {
  const database = openConnection(path, { readOnly: true });
  try {
    const problems = translated(path, () => database.prepare('PRAGMA quick_check(1)').all());
    const problem = String(Object.values(problems[0] ?? {})[0]);
    if (problem !== 'ok') throw new CopysetError('catalog.damaged', `${path}: ${problem}`);
  } finally {
    database.close();
  }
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

export function inspectCatalogFile(path: string, { from, to }: KeyBounds): CatalogFileState {
  const nothing = { revision: 0, incarnation: '', newestValue: undefined };
  if (identify(path) === '') return nothing;
  let database: DatabaseSync | undefined;
  try {
    database = openConnection(path, { readOnly: true });
    const { incarnation, restoring } = readMeta(database);
    const newest = database
      .prepare('SELECT value FROM log WHERE key >= ? AND key < ? AND value IS NOT NULL ORDER BY revision DESC LIMIT 1')
      .get(from, to);
    const newestValue = newest?.value as Uint8Array | undefined;
    return restoring ? nothing : { revision: newestRevision(database), incarnation, newestValue };
  } catch {
    return nothing; // The server rebuilds an unreadable file from the journals.
  } finally {
    database?.close();
  }
}

function identify(path: string): string {
  const found = onDisk(path, () => statSync(path, { throwIfNoEntry: false }));
  return found === undefined ? '' : `${found.dev}:${found.ino}`;
}

/** The letters "CPST", which identify a catalog file in its SQLite header. This value must not change. */
const applicationId = 0x43505354;
export const formatVersion = 1;

const tables = `
  CREATE TABLE entries (
    key BLOB NOT NULL PRIMARY KEY,
    value BLOB NOT NULL,
    revision INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE log (
    revision INTEGER NOT NULL,
    place INTEGER NOT NULL,
    key BLOB NOT NULL,
    value BLOB,
    PRIMARY KEY (revision, place)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE meta (
    name TEXT NOT NULL PRIMARY KEY,
    value ANY NOT NULL
  ) STRICT, WITHOUT ROWID;
`;

export type Meta = {
  readonly incarnation: string;
  readonly trimmedTo: number;
  /** True if a restore has not finished, so that the tables are incomplete. */
  readonly restoring: boolean;
};

const busyTimeoutMs = 2_000;

export function openConnection(path: string, options: { readOnly: boolean }): DatabaseSync {
  return translated(path, () => {
    const database = new DatabaseSync(path, { readOnly: options.readOnly, timeout: busyTimeoutMs });
    database.exec('PRAGMA trusted_schema = OFF; PRAGMA cell_size_check = ON; PRAGMA cache_size = -16384;');
    return database;
  });
}

/** Creates the tables in an empty file. Rejects files of other programs and of newer formats. */
export function ensureSchema(database: DatabaseSync, path: string, incarnation: string): void {
  refuseOldSqlite(String(scalar(database, 'SELECT sqlite_version()')));
  const foundId = scalar(database, 'PRAGMA application_id');
  if (foundId === 0 && scalar(database, 'SELECT count(*) FROM sqlite_schema') === 0) create(database, incarnation);
  else if (foundId !== applicationId) throw new CopysetError('volume.foreign', `${path} is not the catalog of a store`);
  const version = Number(metaValue(database, 'format'));
  if (version > formatVersion) {
    throw new CopysetError(
      'format.unknown_version',
      `${path} has format ${version}, this program knows ${formatVersion}`,
    );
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
  return {
    incarnation: String(metaValue(database, 'incarnation')),
    trimmedTo: Number(metaValue(database, 'trimmed_to')),
    restoring: Number(metaValue(database, 'restoring')) === 1,
  };
}

/** The newest revision in the log, or the revision to which the log was trimmed if it is empty. */
export function newestRevision(database: DatabaseSync): number {
  const trimmedTo = Number(metaValue(database, 'trimmed_to'));
  return Math.max(trimmedTo, Number(scalar(database, 'SELECT max(revision) FROM log') ?? 0));
}

function create(database: DatabaseSync, incarnation: string): void {
  database.exec('PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; BEGIN IMMEDIATE');
  database.exec(tables);
  const insert = database.prepare('INSERT INTO meta (name, value) VALUES (?, ?)');
  insert.run('format', formatVersion);
  insert.run('incarnation', incarnation);
  insert.run('trimmed_to', 0);
  insert.run('restoring', 0);
  database.exec(`PRAGMA application_id = ${applicationId}; COMMIT`);
}

function metaValue(database: DatabaseSync, name: string): unknown {
  const row = database.prepare('SELECT value FROM meta WHERE name = ?').get(name);
  if (row === undefined) throw new CopysetError('catalog.damaged', `the catalog's meta table has no ${name}`);
  return row.value;
}

function scalar(database: DatabaseSync, sql: string): unknown {
  return Object.values(database.prepare(sql).get() ?? {})[0];
}

/** SQLite's result codes (https://sqlite.org/rescode.html). The low byte of an extended code is its primary code. */
const codes: Readonly<Record<number, ErrorCode>> = {
  5: 'busy', // BUSY: another connection held the lock until the timeout
  6: 'busy', // LOCKED
  8: 'disk.io', // READONLY: the file or its file system does not take writes
  10: 'disk.io', // IOERR
  11: 'catalog.damaged', // CORRUPT
  13: 'disk.full', // FULL
  14: 'disk.io', // CANTOPEN
  26: 'catalog.damaged', // NOTADB
  4874: 'disk.full', // IOERR_SHMSIZE: no room for the index of the write-ahead log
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
  const code = codes[result] ?? codes[result & 0xff] ?? 'bug';
  const reason = error instanceof Error ? error.message : String(error);
  return new CopysetError(code, `${path}: ${reason}`, { cause: error });
}

/** Runs file system calls and translates their errors to `disk.full` or `disk.io`. */
export function onDisk<T>(path: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    const full = error instanceof Error && 'code' in error && (error.code === 'ENOSPC' || error.code === 'EDQUOT');
    throw new CopysetError(full ? 'disk.full' : 'disk.io', `${path}: ${String(error)}`, { cause: error });
  }
}

function resultCode(error: unknown): number {
  if (!(error instanceof Error && 'errcode' in error)) return 0;
  return typeof error.errcode === 'number' ? error.errcode : 0;
}
