/**
 * A file lock that the kernel releases when the process ends. To avoid native code, it uses SQLite, which holds a POSIX
 * lock on a database file during an exclusive transaction. SQLite also enforces that lock between connections of the
 * same process. No other code may open the lock file, because a process loses its POSIX locks on a file when it closes
 * any descriptor of that file.
 */
import { accessSync, chmodSync, constants, statSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { CopysetError } from '../../../base/errors.ts';
import type { DiskLock } from '../disk.ts';

const sqliteBusy = 5;

/** Takes the lock or throws `volume.locked` immediately. */
export function lockFile(path: string): DiskLock {
  const database = openDatabase(path);
  try {
    // SQLite takes only a shared lock on a file that it cannot write.
    accessSync(path, constants.W_OK);
    // An existing file is locked without any write, because its disk may be frozen or full.
    if ((statSync(path).mode & 0o077) !== 0) chmodSync(path, 0o600);
    database.exec('PRAGMA journal_mode = MEMORY; PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE');
  } catch (error) {
    database.close();
    throw lockError(path, error);
  }
  return { release: async () => (database.isOpen ? database.close() : undefined) };
}

function openDatabase(path: string): DatabaseSync {
  try {
    return new DatabaseSync(path, { timeout: 0 });
  } catch (error) {
    throw lockError(path, error);
  }
}

function lockError(path: string, cause: unknown): CopysetError {
  if (isBusy(cause)) return new CopysetError('volume.locked', `${path} is already locked`, { cause });
  const reason = cause instanceof Error ? cause.message : String(cause);
  return new CopysetError('disk.io', `lock ${path}: ${reason}`, { cause });
}

function isBusy(error: unknown): boolean {
  return error instanceof Error && 'errcode' in error && error.errcode === sqliteBusy;
}
