/**
 * A run of a store begins when a server locks the data directory, and ends when it releases the lock. A server that
 * crashed did not end its run, so the next server continues it. Volumes in storage engines record the run of their
 * owner. If a starting server finds its own run recorded there, the previous owner must have crashed, because only one
 * process at a time can hold the lock. The server can then take over the volume without waiting for its lease.
 */
import { readFile } from 'node:fs/promises';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { newId, type RunId } from '../../../contracts/storage/ids.ts';
import type { Disk, DiskLock } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { decodeLine, encodeLine, type Fields } from '../../volume/identity.ts';

const lockName = 'lock';
const fileName = 'run.json';
const kind = { format: 'copyset-run', version: 1 };

/**
 * Begins a new run, or continues the run of a crashed server. The directory must be locked. Returns undefined if runs
 * cannot be identified. In that case, a volume in a storage engine can be opened only after the lease of its previous
 * owner has expired.
 */
export async function beginRun(home: Disk, random: Random): Promise<RunId | undefined> {
  // Only Linux has a boot id.
  const boot = await readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => '');
  if (boot === '') return undefined;
  try {
    const lock = (await home.stat(lockName))?.identity ?? '';
    const previous = await readRun(home);
    // Compare the lock file, too: a copied directory has a different one, and the original may still be in use.
    if (previous?.boot === boot.trim() && previous.lock === lock) return previous.run as RunId;
    const run = newId<RunId>(random);
    await replaceFile(home, fileName, encodeLine(kind, { boot: boot.trim(), lock, run }));
    return run;
  } catch (error) {
    // The server can work without a run, for example when the disk is full.
    throwIfBug(error);
    return undefined;
  }
}

/**
 * Ends the run, then unlocks the directory. The order matters: this process may still be using a hanging volume, so the
 * next server must not mistake it for a crashed owner. If the run cannot be ended, the directory stays locked until the
 * process exits.
 */
export async function endRun(home: Disk, lock: DiskLock): Promise<void> {
  try {
    await home.remove(fileName);
  } catch (error) {
    throwIfBug(error);
    return;
  }
  await lock.release();
}

async function readRun(home: Disk): Promise<Fields | undefined> {
  const bytes = await readWholeFile(home, fileName);
  try {
    return bytes && decodeLine(bytes, kind, fileName);
  } catch (error) {
    if (isCopysetError(error, 'format.damaged', 'format.unknown_version')) return undefined;
    throw error;
  }
}
