/** Opens the SQLite files in which backups keep what does not fit into memory. */
import { close, mkdirSync, openSync, rmSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { DatabaseSync } from 'node:sqlite';
import { present } from '../../../base/assert.ts';
import { hex } from '../../../base/bytes.ts';
import { openPrivateDatabase } from '../../../base/os/private-database.ts';
import { systemRandom } from '../../../base/random.ts';

const cacheSuffixes = ['-wal', '-shm', ''];
const cacheKiB = 16 * 1024;

/** Freeing a large file takes seconds. A second descriptor, which is closed last, leaves that to the thread pool. */
const lastDescriptors = new WeakMap<DatabaseSync, number>();

/** The file is unlinked at once, so that nothing is left after a crash. */
export function openScratch(directory: string, schema: string): DatabaseSync {
  const path = pathIn(directory, `scratch-${hex(systemRandom.bytes(8))}.db`);
  const database = openPrivateDatabase(path);
  database.exec('PRAGMA journal_mode = MEMORY; PRAGMA synchronous = OFF; PRAGMA locking_mode = EXCLUSIVE');
  database.exec(`PRAGMA cache_size = -${cacheKiB}; ${schema}`);
  lastDescriptors.set(database, openSync(path, 'r'));
  rmSync(path);
  return database;
}

export function closeScratch(database: DatabaseSync): void {
  database.close();
  close(present(lastDescriptors.get(database), 'the descriptor of a scratch file'), () => undefined);
}

/** A cache survives restarts. */
export function openCache(directory: string, name: string, schema: string): DatabaseSync {
  const database = openPrivateDatabase(pathIn(directory, name), { timeout: 5_000 });
  try {
    database.exec(
      `PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA cache_size = -${cacheKiB}; ${schema}`,
    );
    return database;
  } catch (error) {
    database.close();
    throw error;
  }
}

export function deleteCache(directory: string, name: string): void {
  for (const suffix of cacheSuffixes) rmSync(join(directory, name + suffix), { force: true });
}

/** Does the same as `deleteCache` without holding the thread. */
export async function removeCache(directory: string, name: string): Promise<void> {
  for (const suffix of cacheSuffixes) await rm(join(directory, name + suffix), { force: true });
}

export function inTransaction(database: DatabaseSync, work: () => void): void {
  database.exec('BEGIN');
  try {
    work();
    database.exec('COMMIT');
  } finally {
    if (database.isTransaction) database.exec('ROLLBACK');
  }
}

function pathIn(directory: string, name: string): string {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  return join(directory, name);
}
