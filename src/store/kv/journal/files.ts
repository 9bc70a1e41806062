/**
 * The directory of one journal on a volume: the names of its files, how they are created and deleted, and its reserved
 * disk space.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { Disk, DiskFile } from '../../disk/disk.ts';

/**
 * The location of a journal. The root of `disk` is the journal's directory, which is created together with the volume.
 * If the directory is missing, the journal is lost.
 */
export type JournalPlace = {
  /** The volume id. */
  readonly id: VolumeId;
  readonly disk: Disk;
  /** The journals of a set must be in different failure domains. */
  readonly domain: string;
};

export type ReadableFile = Pick<DiskFile, 'read' | 'size' | 'close'>;

/** The subset of the disk interface that is needed to read a journal. */
export type ReadableDisk = Pick<Disk, 'root' | 'stat' | 'list'> & {
  open(path: string, mode: 'read', options?: CallOptions): Promise<ReadableFile>;
};

export type ReadablePlace = { readonly id: VolumeId; readonly disk: ReadableDisk };

export function checkIdentity(
  place: ReadablePlace,
  storeId: StoreId,
  identity: { readonly storeId: StoreId; readonly journalId: VolumeId },
): void {
  if (identity.storeId === storeId && identity.journalId === place.id) return;
  const whose = `journal ${identity.journalId} of store ${identity.storeId}`;
  throw new CopysetError('volume.foreign', `${place.disk.root} holds ${whose}, not ${place.id} of ${storeId}`);
}

/** Numbers in file names are padded, so that names sort numerically. */
const digits = 15;
const temporarySuffix = '.tmp';

export const lockName = 'lock';
export const reserveName = 'reserve';

export function logName(fileNumber: number): string {
  return `log-${padded(fileNumber)}`;
}

/** Snapshots are named after their sequence, because several records can have the same revision. */
export function snapshotName(sequence: number): string {
  return `snapshot-${padded(sequence)}`;
}

/** Returns the name that a file has until it is complete and synced. */
function temporaryName(name: string): string {
  return name + temporarySuffix;
}

export function isTemporary(name: string): boolean {
  return name.endsWith(temporarySuffix);
}

/** The numbers of the log files among `names`, ascending. */
export function logNumbers(names: readonly string[]): number[] {
  return numbersAfter(names, 'log-');
}

/** The sequences of the snapshots among `names`, ascending. */
export function snapshotSequences(names: readonly string[]): number[] {
  return numbersAfter(names, 'snapshot-');
}

function padded(value: number): string {
  return String(value).padStart(digits, '0');
}

function numbersAfter(names: readonly string[], prefix: string): number[] {
  return names
    .filter((name) => name.startsWith(prefix) && /^\d{15}$/.test(name.slice(prefix.length)))
    .map((name) => Number(name.slice(prefix.length)))
    .toSorted((left, right) => left - right);
}

/** One sync of a whole snapshot would delay the syncs of the log beyond their timeout. */
const bytesPerSync = 32 * 1024 * 1024;

/** Appends to a file. */
export class FileAppender {
  readonly #file: DiskFile;
  bytes = 0;

  constructor(file: DiskFile) {
    this.#file = file;
  }

  async append(pieces: readonly Uint8Array[]): Promise<void> {
    const at = this.bytes;
    this.bytes += pieces.reduce((sum, piece) => sum + piece.byteLength, 0);
    await this.#file.write(pieces, at);
    if (Math.floor(this.bytes / bytesPerSync) > Math.floor(at / bytesPerSync)) await this.#file.sync();
  }
}

/**
 * Writes a file under a temporary name and renames it when it is complete and durable, so that readers never see a
 * partial file. Returns the open file, which the caller must close.
 */
export async function writeAtomically(
  disk: Disk,
  name: string,
  write: (appender: FileAppender) => Promise<void>,
): Promise<DiskFile> {
  const temporary = temporaryName(name);
  await disk.remove(temporary);
  const file = await disk.open(temporary, 'create-new');
  try {
    await write(new FileAppender(file));
    await file.sync();
    await disk.rename(temporary, name);
    await disk.syncDirectory('');
    return file;
  } catch (error) {
    await file.close();
    await disk.remove(temporary).catch(() => undefined); // The original error is reported instead.
    throw error;
  }
}

/** A log file of an open journal and the sequence before its first record. */
export type LogFileStart = { readonly fileNumber: number; readonly after: number };

/**
 * Deletes the log files and snapshots that the snapshot at `upTo` makes obsolete, and returns the deleted log files.
 * All files before the last log file that starts at or before `upTo` are obsolete. If they contain newer records, that
 * file has replaced them.
 */
export async function removeCovered(disk: Disk, files: readonly LogFileStart[], upTo: number): Promise<LogFileStart[]> {
  const kept = files.findLastIndex(({ after }) => after <= upTo);
  const covered = files.slice(0, Math.max(kept, 0));
  for (const { fileNumber } of covered) await disk.remove(logName(fileNumber));
  const snapshots = snapshotSequences(await disk.list(''));
  for (const sequence of snapshots) if (sequence < upTo) await disk.remove(snapshotName(sequence));
  return covered;
}

/**
 * Deletes all log files and snapshots except `keep`, and temporary files. Logs are deleted first and durably: a log
 * without its snapshot would look damaged.
 */
export async function removeOthers(disk: Disk, keep: readonly string[]): Promise<void> {
  const names = await disk.list('');
  const logs = logNumbers(names).map(logName);
  const snapshots = snapshotSequences(names).map(snapshotName);
  for (const name of logs) if (!keep.includes(name)) await disk.remove(name);
  if (logs.some((name) => !keep.includes(name))) await disk.syncDirectory('');
  for (const name of snapshots) if (!keep.includes(name)) await disk.remove(name);
  await removeUnfinished(disk, names);
}

export async function removeUnfinished(disk: Disk, names: readonly string[]): Promise<void> {
  for (const name of names.filter(isTemporary)) await disk.remove(name);
}

/** Reserves disk space that is freed when the disk is full, so that deletes can still be committed. */
export async function makeReserve(disk: Disk, bytes: number): Promise<void> {
  const zeros = new Uint8Array(Math.min(bytes, 1024 * 1024));
  const file = await writeAtomically(disk, reserveName, async (appender) => {
    while (appender.bytes < bytes) await appender.append([zeros.subarray(0, bytes - appender.bytes)]);
  });
  await file.close();
}

export async function dropReserve(disk: Disk): Promise<void> {
  await disk.remove(reserveName);
  await disk.syncDirectory('');
}

/** Whether the disk has space for a reserve of this size, which requires twice as much free space. */
export async function hasSpaceFor(disk: Disk, bytes: number, options: CallOptions = {}): Promise<boolean> {
  return (await disk.space(options)).freeBytes >= 2 * bytes;
}
