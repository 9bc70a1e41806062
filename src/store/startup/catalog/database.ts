/**
 * Opens the catalog's database. If it is missing or damaged, an empty one is opened, which is then filled from the
 * journals.
 */
import { access, mkdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { isCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import { openSqliteKv, type SqliteKv } from '../../kv/sqlite/sqlite-kv.ts';

export type DatabaseOptions = { readonly folder: string; readonly random: Random; readonly log: Log };

const databaseName = 'catalog.sqlite';
const reserveBytes = 8 * 1024 * 1024;

export function databasePath(folder: string): string {
  return join(folder, databaseName);
}

export async function openDatabase({ folder, random, log }: DatabaseOptions): Promise<SqliteKv> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const path = databasePath(folder);
  try {
    return await openSqliteKv({ path, random, reserveBytes });
  } catch (error) {
    if (!isCopysetError(error, 'catalog.damaged')) throw error;
    log.warn('Catalog database is damaged. Rebuilding it from the journals.', { path, error });
    await setDatabaseAside(folder);
    return openSqliteKv({ path, random, reserveBytes });
  }
}

/** Renames a damaged database so that it can be analyzed later. This replaces any earlier damaged database. */
export async function setDatabaseAside(folder: string): Promise<void> {
  const path = databasePath(folder);
  await rename(path, `${path}.damaged`).catch(expectMissing);
  await removeDatabase(folder);
}

/** Removes the database, and the auxiliary files that SQLite creates next to it. */
export async function removeDatabase(folder: string): Promise<void> {
  const path = databasePath(folder);
  for (const suffix of ['', '-wal', '-shm', '-journal']) await rm(`${path}${suffix}`, { force: true });
}

/** Rethrows every error except "file not found". */
function expectMissing(error: NodeJS.ErrnoException): void {
  if (error.code !== 'ENOENT') throw error;
}

export async function databaseExists(folder: string): Promise<boolean> {
  return access(databasePath(folder)).then(
    () => true,
    () => false,
  );
}
