/**
 * Opens the catalog's database. If it is missing or damaged, an empty one is opened, which is then filled from the
 * journals.
 */
import { access, mkdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { settlesWithin, systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import { withPauses } from '../../kv/journal/maintain.ts';
import { openSqliteKv, type SqliteKv, type SqliteKvOptions } from '../../kv/sqlite/sqlite-kv.ts';

export type DatabaseOptions = { readonly folder: string; readonly random: Random; readonly log: Log };

const databaseName = 'catalog.sqlite';
const reserveBytes = 8 * 1024 * 1024;
/** A start waits this long for the verification of the database. The rest is verified while requests are served. */
const verifyWaitMs = 2_000;

export function databasePath(folder: string): string {
  return join(folder, databaseName);
}

export async function openDatabase({ folder, random, log }: DatabaseOptions): Promise<SqliteKv> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const path = databasePath(folder);
  try {
    return await openVerified({ path, random, reserveBytes });
  } catch (error) {
    if (!isCopysetError(error, 'catalog.damaged')) throw error;
    log.warn('Catalog database is damaged. Rebuilding it from the journals.', { path, error });
    await setDatabaseAside(folder);
    return openVerified({ path, random, reserveBytes });
  }
}

/** Opens a database and starts to verify it. Damage that is found only after this call resolves its `failed`. */
export async function openVerified(options: SqliteKvOptions): Promise<SqliteKv> {
  // Only an unclean stop leaves the write-ahead log. Lost writes are likelier then, so the verification never pauses.
  const wasUnclean = await exists(`${options.path}-wal`);
  const kv = await openSqliteKv(options);
  const servesAtMs = systemClock.monotonicMs() + verifyWaitMs;
  const isUrgent = () => wasUnclean || systemClock.monotonicMs() < servesAtMs;
  const verifying = kv.verify({}, (steps) => withPauses(steps, systemClock, { isUrgent }));
  await settlesWithin(verifying, verifyWaitMs, { clock: systemClock });
  if (!kv.hasFailed) return kv;
  await kv.close();
  const cause = await kv.failed;
  throw new CopysetError('catalog.damaged', cause.message, { cause });
}

/** Renames a damaged database so that it can be analyzed later. This replaces any earlier damaged database. */
export async function setDatabaseAside(folder: string): Promise<void> {
  const path = databasePath(folder);
  await rm(`${path}.damaged-wal`, { force: true });
  for (const suffix of ['', '-wal']) await rename(path + suffix, `${path}.damaged${suffix}`).catch(expectMissing);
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
  return exists(databasePath(folder));
}

function exists(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    () => false,
  );
}
