/**
 * The journals of the catalog, each in its own folder on a volume. The folder is created only when a volume is chosen
 * for a journal, never when a journal is opened.
 */
import { join } from 'node:path';
import { raceAbort } from '../../../base/async/abort.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { limitDisk } from '../../disk/calls.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { JournalPlace } from '../../kv/journal/files.ts';
import type { KnownVolume } from '../directory/store-file.ts';
import { identify, journalFolder } from '../volumes/volumes.ts';

/** Limits the number of I/O threads that a hanging device can block. */
const maxInFlight = 3;
const maxWaitingCalls = 4096;

export function journalPlace({ id, path }: KnownVolume): JournalPlace {
  const disk = limitDisk(openOsDisk(join(path, journalFolder)), { maxInFlight, maxWaiters: maxWaitingCalls });
  return { id, disk, domain: id };
}

const createFolderTimeoutMs = 10_000;

/** Creates the journal's folder on a volume. Does nothing and returns false if the volume is not available. */
export async function createJournalFolder(known: KnownVolume, clock: Clock): Promise<boolean> {
  using limit = deadline(clock, createFolderTimeoutMs, `creating a journal in ${known.path}`);
  const found = await raceAbort(identify(known.path), limit.signal);
  if (found?.id !== known.id) return false;
  const disk = openOsDisk(known.path);
  await disk.makeDirectory(journalFolder, limit);
  await disk.syncDirectory('', limit);
  return true;
}
