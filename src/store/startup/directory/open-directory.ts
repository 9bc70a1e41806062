/**
 * Opens the data directory: reads store.json, or reconstructs it from the volumes, and creates and opens the volumes.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { anySignal, type CallOptions } from '../../../base/async/abort.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { type Log, silentLog } from '../../../base/observe/log.ts';
import { cmd } from '../../../base/shell.ts';
import { devSiteOf } from '../../../contracts/admin/dev-site.ts';
import type { InitialVolumes } from '../../../contracts/options/initial-volumes.ts';
import { pathsOf } from '../../../contracts/options/initial-volumes.ts';
import { nodeConfigName } from '../../../contracts/options/shared.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import { newId, type StoreId } from '../../../contracts/storage/ids.ts';
import { absoluteLocation, isUrl } from '../../../contracts/storage/volume-location.ts';
import type { Disk } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { socketScheme } from '../catalog/catalog-url.ts';
import { databasePath } from '../catalog/database.ts';
import { assertHasDisk, discoverVolumes, discoverVolumesAt, type VolumeContext } from '../volumes/volumes.ts';
import { StoreDirectory } from './store-directory.ts';
import { readStoreFile, type StoreFile } from './store-file.ts';

export type DirectoryOptions = VolumeContext & {
  readonly home: Disk;
  readonly path: string;
  /** The volumes to create at the first start. */
  readonly initialVolumes: InitialVolumes;
};

/** Stands for the place of the catalog until `catalog restore` has finished, so that no server uses a part of it. */
export const unfinishedRestore = 'an unfinished `copyset catalog restore`';

/** The minimum time that the remaining volumes get to open after half of the volumes are open. */
const minOpenMs = 2_000;

/**
 * Reads or creates store.json, creates the initial volumes, and opens those on disks. Volumes in storage engines are
 * opened after the catalog, which decides whether they may be taken.
 */
export async function openDirectory(options: DirectoryOptions, call: CallOptions = {}): Promise<StoreDirectory> {
  const { initialVolumes } = options;
  const configuredPaths = pathsOf(initialVolumes);
  const directory = await readStoreDirectory(options, configuredPaths);
  refuseOtherCatalog(directory, options);
  if (directory.known.length === 0) await refuseLostVolumes(options);
  if (!directory.initialised) {
    if (typeof initialVolumes !== 'number') assertHasDisk(initialVolumes);
    await makeFirstVolumes(directory, options);
  }
  await directory.findMoved(configuredPaths);
  try {
    await openAll(directory, options.clock, call);
    await directory.waitForDisks(directory.local, call);
    return directory;
  } catch (error) {
    await directory.close();
    throw error;
  }
}

function refuseOtherCatalog({ catalog }: StoreDirectory, { path }: DirectoryOptions): void {
  if (catalog === undefined) return;
  if (catalog === unfinishedRestore)
    throw new CopysetError('precondition_failed', `${path} has ${catalog}; run that command again`);
  if (catalog === managedCatalog) {
    const advice =
      `If its ${nodeConfigName} is missing or incomplete, restore that file, or adapt a copy from another node. ` +
      'Otherwise run `copyset node join`, or `copyset node init` again if that was interrupted';
    throw new CopysetError('precondition_failed', `${path} belongs to a site, but is not set up as a node. ${advice}`);
  }
  if (catalog.startsWith(socketScheme)) {
    const advice = `start all its nodes with ${cmd`copyset dev --dir ${devSiteOf(path) ?? 'DIRECTORY'}`}`;
    throw new CopysetError('precondition_failed', `${path} is a node of a development site; ${advice}`);
  }
  throw new CopysetError('precondition_failed', `the catalog of ${path} is at ${catalog}; start it with --catalog`);
}

/**
 * Opens the data directory of a node. The shared catalog lists the volumes, and the caller opens them.
 */
export async function joinStore(
  { home, path, ...shared }: DirectoryOptions,
  storeId: StoreId,
): Promise<StoreDirectory> {
  const file = await readOwnFile(home, shared.log);
  if (file !== undefined && file.storeId !== storeId) {
    throw new CopysetError(
      'volume.foreign',
      `${path} belongs to store ${file.storeId}, the catalog to store ${storeId}; choose another data directory`,
    );
  }
  return new StoreDirectory(home, shared, file ?? { storeId, initialised: false, volumes: [] }, file !== undefined);
}

/**
 * Opens the volumes on disks. Once half of them are open, the rest get as much time again as has passed so far. A
 * volume that misses this deadline may still open later.
 */
async function openAll(directory: StoreDirectory, clock: Clock, { signal }: CallOptions): Promise<void> {
  const sinceMs = clock.monotonicMs();
  const timeout = new AbortController();
  const half = Promise.withResolvers<void>();
  const { local } = directory;
  let left = local.length;
  const openings = local.map(async (known) => {
    await directory.open(known, { signal: anySignal(timeout.signal, signal) });
    left -= 1;
    if (left <= local.length / 2) half.resolve();
  });
  const all = Promise.all(openings);
  await Promise.race([all, half.promise]);
  using limit = deadline(clock, Math.max(minOpenMs, clock.monotonicMs() - sinceMs), 'opening volumes');
  limit.signal.addEventListener('abort', () => timeout.abort(limit.signal.reason));
  await all;
}

/**
 * Reads store.json without opening or creating anything. If the file is lost, this function searches for volumes in the
 * data directory and at `configuredPaths`.
 */
export async function readStoreDirectory(
  options: Omit<DirectoryOptions, 'initialVolumes'>,
  configuredPaths: readonly string[] = [],
): Promise<StoreDirectory> {
  const { home, path, ...shared } = options;
  const own = await readOwnFile(home, shared.log);
  const known =
    own ?? (await discoverStore(volumesIn(path), shared.clock)) ?? (await recoverStore(path, configuredPaths, shared));
  const file = known ?? { storeId: newId<StoreId>(shared.random), initialised: false, volumes: [] };
  return new StoreDirectory(home, shared, file, own !== undefined);
}

/** A new store must not take the place of one whose volumes are merely unknown. */
async function refuseLostVolumes({ home, path }: DirectoryOptions): Promise<void> {
  if ((await readOwnFile(home, silentLog)) !== undefined) return;
  const file = join(path, 'store.json');
  if (!existsSync(file) && !existsSync(databasePath(join(path, 'catalog')))) return;
  const advice = 'Restore it from a copy, or start the server with all its volumes in the option volumes';
  throw new CopysetError('format.damaged', `${file} is damaged or missing, and no volumes were found. ${advice}`);
}

function volumesIn(path: string): string {
  return join(path, 'volumes');
}

/** Reads store.json. A damaged file is treated as missing, so that the caller searches for the volumes instead. */
export async function readOwnFile(home: Disk, log: Log): Promise<StoreFile | undefined> {
  try {
    return await readStoreFile(home);
  } catch (error) {
    if (!isCopysetError(error, 'format.damaged')) throw error;
    log.warn('File with the list of volumes is damaged. Searching for the volumes instead.', { error });
    return undefined;
  }
}

/** Rejects if the data directory has a store in an unsupported format. Call this before anything is written there. */
export async function refuseOtherFormat(path: string): Promise<void> {
  if (existsSync(join(path, 'store.json'))) await readOwnFile(openOsDisk(path), silentLog);
}

/** Reconstructs a lost store.json from the identity files of the volumes, which have the same information. */
async function discoverStore(volumesPath: string, clock: Clock): Promise<StoreFile | undefined> {
  const found = await discoverVolumes(volumesPath, clock);
  return found === undefined
    ? undefined
    : { storeId: found.storeId, initialised: found.hasJournals, volumes: found.volumes };
}

/**
 * Reconstructs store.json from the configured volumes after the whole data directory was lost. All volumes must be
 * present, because the catalog could be incomplete without the journal of a missing volume.
 */
async function recoverStore(
  path: string,
  configuredPaths: readonly string[],
  { clock, log }: Pick<VolumeContext, 'clock' | 'log'>,
): Promise<StoreFile | undefined> {
  const found = await discoverVolumesAt(configuredPaths, clock);
  if (found === undefined) return undefined;
  const { storeId, volumes, hasJournals } = found;
  const missing = configuredPaths.filter((place) => !volumes.some((volume) => volume.path === place));
  if (missing.length > 0 || !hasJournals) {
    throw new CopysetError(
      'volume.foreign',
      `${path} is empty, but ${volumes.map((volume) => volume.path).join(', ')} belong to store ${storeId}. ` +
        'To continue this store, mount all its disks, and remove those that are lost from the configuration.',
    );
  }
  log.warn('The data directory is empty. Restoring the store from its volumes.', { storeId, path });
  const copies = await Promise.all(
    volumes.flatMap((volume) => (isUrl(volume.path) ? [] : readStoreFile(openOsDisk(volume.path)))),
  );
  return { storeId, initialised: true, volumes, catalog: copies.find((copy) => copy?.catalog !== undefined)?.catalog };
}

/** Creates the volumes of a new store or node. If an earlier first start was interrupted, its volumes are reused. */
export async function makeFirstVolumes(
  directory: StoreDirectory,
  { path, initialVolumes, clock }: DirectoryOptions,
): Promise<void> {
  if (typeof initialVolumes === 'number') {
    const found = (await discoverVolumes(volumesIn(path), clock))?.volumes ?? [];
    for (const known of found) await directory.makeOrRegister(known.path);
    return makeNumbered(directory, volumesIn(path), initialVolumes);
  }
  await directory.recordIdentity();
  for (const place of initialVolumes) await directory.makeOrRegister(absoluteLocation(place.path));
}

async function makeNumbered(directory: StoreDirectory, volumesPath: string, count: number): Promise<void> {
  for (let number = directory.local.length + 1; number <= count; number++)
    await directory.make(join(volumesPath, `v${number}`));
}
