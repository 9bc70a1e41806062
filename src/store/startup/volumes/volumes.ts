/**
 * Creates, finds and opens volumes. Each volume has its own limit for parallel calls, so that a hanging device cannot
 * block the others.
 */

import { readdir, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { raceAbort } from '../../../base/async/abort.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import { newId, type RunId, type StoreId, type VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { comparingDuplicates } from '../../volume/compare-duplicates.ts';
import { lockPath } from '../../volume/file/paths.ts';
import { KnownDamage } from '../../volume/known-damage.ts';
import type { Volume } from '../../volume/volume.ts';
import type { KnownVolume } from '../directory/store-file.ts';
import type { BadCopy } from '../notices.ts';
import type { KeptVolumes } from './kept-volumes.ts';
import { isWithheld, type VolumeClaims } from './volume-claims.ts';
import { driverOf, type VolumeDrivers } from './volume-drivers.ts';

export type VolumeContext = {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Called when a volume finds a corrupt copy. By default, the next scrub reports it. */
  readonly onDamage?: (notice: BadCopy) => void;
  /** The buffers for reading blocks. */
  readonly memory?: BlockMemory | undefined;
  /** Whether other servers may use the store. If so, a volume that another server has locked is opened later. */
  readonly isShared?: boolean;
  /** The current run; see directory/run.ts. */
  readonly run?: RunId | undefined;
  /** Keeps a copy of the catalog from taking the volumes that other machines can reach. */
  readonly claims?: VolumeClaims | undefined;
  /** Only for a node: keeps its disks open while the store restarts. */
  readonly kept?: KeptVolumes | undefined;
  /** Wraps each opened volume to measure it. */
  readonly meter?: (volume: Volume) => Volume;
  /** Replaces the drivers, so that a simulation can provide the disks and storage engines. */
  readonly drivers?: VolumeDrivers | undefined;
};

const identifyTimeoutMs = 5_000;
/** Storage engines get more time, because they respond slowly just after they have started. */
const identifyEngineTimeoutMs = 30_000;
/**
 * Another server can open the volumes of a crashed one after this time. The time can be short, because only the server
 * that holds the catalog's lease tries to open volumes. The owner chooses a longer lease at a slow S3 endpoint.
 */
const sharedLeaseMs = 2_000;
/** A volume with fewer records opens at once unless it hangs, so it gets no extra time. */
const minLoadingRecords = 1_000;
const openingLog = { fromRecords: 50_000, periodMs: 10_000 };

/** The folder of a journal inside a volume. */
export const journalFolder = 'journal';

/** Creates a volume. The directory must be empty or missing, and not inside another volume. */
export async function createVolume(
  path: string,
  storeId: StoreId,
  { clock, random, drivers }: VolumeContext,
): Promise<KnownVolume> {
  await refuseNested(path, drivers);
  const id = newId<VolumeId>(random);
  await driverOf(path, drivers).create(path, { storeId, volumeId: id, clock, random });
  return { id, path };
}

/** Refuses a path inside another volume, because moving or deleting the outer volume would affect the inner one. */
export async function refuseNested(path: string, drivers: VolumeDrivers | undefined): Promise<void> {
  for (const outer of placesAbove(path)) {
    const found = await identify(outer, drivers).catch((error: unknown) => {
      // A location that is missing, invalid or inaccessible cannot be one of our volumes.
      if (isCopysetError(error, 'access.denied', 'not_found', 'request.invalid')) return undefined;
      throw error;
    });
    if (found === undefined) continue;
    throw new CopysetError(
      'request.invalid',
      `${path} is inside volume ${found.id} at ${outer}; choose a place outside of it`,
    );
  }
}

/**
 * Returns the parents of a path, from the nearest one up to the root of the file system or bucket. URLs keep their
 * parameters.
 */
export function placesAbove(path: string): string[] {
  const pattern = isUrl(path) ? /^([a-z0-9]+:\/\/[^/?]*\/?)([^?]*)(.*)$/s : /^(\/)(.*)()$/s;
  const [, root = '', names = '', parameters = ''] = pattern.exec(path) ?? [];
  const parents = names.split('/').filter((name) => name !== '');
  const found: string[] = [];
  while (parents.pop() !== undefined) found.push(root + parents.join('/') + parameters);
  return found;
}

/**
 * Logs the error and returns undefined if the volume cannot be opened now. `onProgress` is called while the volume
 * reads its index, and may throw `closed` to end that.
 */
export async function openVolume(
  known: KnownVolume,
  storeId: StoreId,
  { isShared = false, meter = (volume) => volume, ...context }: VolumeContext,
  onProgress?: () => void,
): Promise<Volume | undefined> {
  const { clock, random, log, memory, run, claims, onDamage, drivers } = context;
  const volume = known.id;
  const damage = new KnownDamage();
  let metered: Volume | undefined;
  let loggedAtMs: number | undefined;
  const onOpening = (records: number) => {
    if (records >= minLoadingRecords) onProgress?.();
    const isDue =
      loggedAtMs === undefined
        ? records >= openingLog.fromRecords
        : clock.monotonicMs() - loggedAtMs >= openingLog.periodMs;
    if (!isDue) return;
    // A start that takes noticeably long explains itself at the default level too.
    const level = loggedAtMs === undefined ? 'info' : 'warn';
    loggedAtMs = clock.monotonicMs();
    log[level]('Volume is being opened. It is large, so reading its index takes a while.', {
      volume,
      path: known.path,
      records,
    });
  };
  try {
    const opened = await driverOf(known.path, drivers).open(known.path, {
      storeId,
      volumeId: volume,
      clock,
      random,
      run,
      onOpening,
      // A single server opens its disks before its catalog, whose journals are on them.
      claims: isShared || isUrl(known.path) ? claims : undefined,
      kept: context.kept,
      ...(memory && { memory }),
      ...(isShared && { leaseTtlMs: sharedLeaseMs }),
      onDamage: (address) => {
        damage.report(address);
        metered?.reportDamage?.(address);
        onDamage?.({ volume, address, error: foundInCompaction() });
      },
      onProblem: (error) => log.warn('Background work of a volume failed.', { volume, error }),
    });
    if (loggedAtMs !== undefined) log.info('Volume is open.', { volume, path: known.path, blocks: opened.blocks });
    metered = meter(damage.watch(opened));
    return comparingDuplicates(metered);
  } catch (error) {
    if (isCopysetError(error, 'format.unknown_version', 'bug')) throw error;
    if (isCopysetError(error, 'volume.locked') && !isShared) throw error;
    // A withheld volume is tried every second, but logged only once.
    if (!isWithheld(error) && !isCopysetError(error, 'closed'))
      log.error('Volume cannot be opened.', { volume, path: known.path, error });
    return undefined;
  }
}

function foundInCompaction(): CopysetError {
  return new CopysetError('block.damaged', 'a corrupt copy was found during a scan or compaction');
}

export type Discovery = {
  readonly storeId: StoreId;
  readonly hasJournals: boolean;
  readonly volumes: readonly KnownVolume[];
};

/** Finds the volumes under a directory. */
export async function discoverVolumes(directory: string, clock: Clock): Promise<Discovery | undefined> {
  const names = (await namesIn(directory)).toSorted();
  return discoverVolumesAt(
    names.map((name) => join(directory, name)),
    clock,
  );
}

/**
 * Finds volumes by their identity files. All volumes must belong to the same store. Rejects with `timeout` if a path
 * hangs.
 */
export async function discoverVolumesAt(paths: readonly string[], clock: Clock): Promise<Discovery | undefined> {
  const found = (await Promise.all(paths.map((path) => identifyWithTimeout(path, clock)))).filter(
    (volume) => volume !== undefined,
  );
  const [first] = found;
  if (first === undefined) return undefined;
  if (found.some(({ storeId }) => storeId !== first.storeId)) {
    const places = found.map(({ path }) => path).join(', ');
    throw new CopysetError(
      'volume.foreign',
      `the volumes in ${places} belong to several stores; remove those of other stores`,
    );
  }
  const journals = await Promise.all(found.map(({ path }) => namesIn(join(path, journalFolder))));
  return {
    storeId: first.storeId,
    hasJournals: journals.some((files) => files.length > 0),
    volumes: found.map(({ id, path }) => ({ id, path })),
  };
}

/** Throws if none of the volumes is on a local disk. A new store with a local catalog needs a disk for its journal. */
export function assertHasDisk(volumes: readonly { readonly path: string }[]): void {
  if (!volumes.every(({ path }) => isUrl(path))) return;
  throw new CopysetError(
    'request.invalid',
    'the catalog needs a disk: add a directory to `volumes`, or set `catalog` to a database',
  );
}

export type IdentifiedVolume = KnownVolume & { readonly storeId: StoreId };

/** Reads the identity of the volume at `path`. Returns undefined if there is no volume. */
export async function identify(path: string, drivers?: VolumeDrivers): Promise<IdentifiedVolume | undefined> {
  try {
    const { storeId, volumeId } = await driverOf(path, drivers).identify(path);
    return { id: volumeId, path, storeId };
  } catch (error) {
    if (isCopysetError(error, 'volume.gone', 'disk.not_found', 'disk.io', 'format.damaged')) return undefined;
    throw error;
  }
}

/** How long to wait for the volume at `path` to report its identity. */
export function volumeAnswerTimeoutMs(path: string): number {
  return isUrl(path) ? identifyEngineTimeoutMs : identifyTimeoutMs;
}

async function identifyWithTimeout(path: string, clock: Clock): Promise<IdentifiedVolume | undefined> {
  using limit = deadline(clock, volumeAnswerTimeoutMs(path), `reading the identity of ${path}`);
  return await raceAbort(identify(path), limit.signal);
}

/** Lists a directory. The list is empty if the directory does not exist. */
export async function namesIn(directory: string): Promise<string[]> {
  try {
    return await readdir(directory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
    throw error;
  }
}

type DiskContext = {
  readonly home: string;
  /** Paths of the other volumes. */
  readonly others: readonly string[];
  readonly clock: Clock;
};

/**
 * A misspelled path, or a mount point without its disk, would put the new volume on the system disk and fill it. This
 * function therefore throws if the parent directory is missing, or if the path is on the disk of the data directory.
 * That disk is accepted if other volumes are already on it, as in a test installation.
 */
export async function refuseMissingDisk(path: string, { home, others, clock }: DiskContext): Promise<void> {
  const disks = others.filter((other) => !isUrl(other));
  const [systemDisk, disk, ...otherDisks] = await devicesOf([home, path, ...disks], clock);
  if (disk === 'missing') {
    throw new CopysetError(
      'request.invalid',
      `${dirname(path)} does not exist. Check the path and whether the disk is mounted, or create this directory.`,
    );
  }
  if (disk !== systemDisk || disks.length === 0 || otherDisks.includes(systemDisk)) return;
  throw new CopysetError(
    'request.invalid',
    `${path} is on the same disk as ${home}, and no other volume is. Is the new disk mounted?`,
  );
}

/**
 * Whether `path`, which had a volume before, looks like a mount point without its disk: it is on the root file system
 * or on the disk of the data directory, and no other volume is. The store's own directories never had a disk of their
 * own.
 */
export async function looksUnmounted(path: string, { home, others, clock }: DiskContext): Promise<boolean> {
  if (isUrl(path) || (dirname(path) === resolve(home, 'volumes') && /^v\d+$/.test(basename(path)))) return false;
  const disks = others.filter((other) => !isUrl(other));
  const [rootDisk, homeDisk, disk, ...otherDisks] = await devicesOf(['/', home, path, ...disks], clock);
  return typeof disk === 'number' && (disk === rootDisk || disk === homeDisk) && !otherDisks.includes(disk);
}

/**
 * Returns the path of another volume on the same file system as `path`. If there is none but `path` is on the root file
 * system, returns `/`.
 */
export async function sharesDiskWith(
  path: string,
  { others, clock }: Omit<DiskContext, 'home'>,
): Promise<string | undefined> {
  if (isUrl(path)) return undefined;
  const places = [...others.filter((other) => !isUrl(other)), '/'];
  const [disk, ...otherDisks] = await devicesOf([path, ...places], clock);
  return places.find((_, at) => disk !== undefined && otherDisks[at] === disk);
}

/** Takes and releases the lock of the volume in a directory. Returns false if another process holds it. */
export async function isUnlocked(path: string): Promise<boolean> {
  try {
    await (await openOsDisk(path).lock(lockPath)).release();
    return true;
  } catch (error) {
    if (!isCopysetError(error, 'volume.locked')) throw error;
    return false;
  }
}

type Device = number | 'missing' | undefined;

/**
 * Returns the device of each path, or undefined for a path whose device cannot be determined, for example because it
 * hangs.
 */
function devicesOf(paths: readonly string[], clock: Clock): Promise<Device[]> {
  return Promise.all(
    paths.map(async (path) => {
      using limit = deadline(clock, identifyTimeoutMs, `finding out on which disk ${path} is`);
      return await raceAbort(deviceOf(path), limit.signal).catch(() => undefined);
    }),
  );
}

/** Returns the device of a directory, or the device of its parent if the directory does not exist yet. */
async function deviceOf(path: string): Promise<Device> {
  for (const place of [path, dirname(path)]) {
    try {
      return (await stat(place)).dev;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
  return 'missing';
}
