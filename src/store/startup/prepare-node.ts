/**
 * Prepares the store and the data directory for a node of a site. Any node may be the first one, and several may start
 * at once, so the first three steps run while the node holds the catalog's lock:
 *
 * 1. If the catalog is empty, the node creates the store's record. That fixes the id which all volumes carry.
 * 2. If there are no layouts yet, it creates the configured volumes in storage engines, and the layouts.
 * 3. At its own first start, it creates the volumes on its disks.
 * 4. It adds those volumes to the layouts once it serves them, so that no write has to wait for them.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { retry } from '../../base/async/retry.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { type InitialVolumes, pathsOf, placesOf } from '../../contracts/options/initial-volumes.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { readClasses } from '../catalog/placement.ts';
import { type StoreEntry, storeCodec, storeKey } from '../catalog/records/store-entry.ts';
import { allVolumes, type VolumeEntry, volumeCodec } from '../catalog/records/volume-entry.ts';
import { collectRecords, readRecord } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { changeManyVolumes } from '../replica/change-volumes.ts';
import { usualCopies } from '../replica/core/default-copies.ts';
import { type DirectoryOptions, joinStore, makeFirstVolumes, readStoreDirectory } from './directory/open-directory.ts';
import type { StoreDirectory } from './directory/store-directory.ts';
import { onTheirDisks, refuseUnbalanced, type SitePlace } from './failure-domain.ts';
import {
  checkRaisedCopies,
  checkStore,
  firstCopies,
  firstEntries,
  type StoreSettings,
  writeFirstVolumes,
  writeStoreEntry,
} from './prepare-store.ts';
import type { Storage } from './storage.ts';
import { measureVolumes, weighNewVolumes } from './weights.ts';

export type NodePreparation = StoreSettings & {
  readonly own: DirectoryOptions;
  /** The catalog's URL, without secrets. */
  readonly catalog: string;
  readonly node: string;
};

/** When many nodes start for the first time together, only one of them at a time succeeds in changing the layouts. */
const whileOthersJoin = { maxAttempts: 32, firstPauseMs: 1_000, maxPauseMs: 30_000 };

/** Step 1. Rejects if the settings contradict those of an existing store. */
export async function openOrCreateStore(kv: Kv, preparation: NodePreparation, call: CallOptions): Promise<StoreEntry> {
  await checkStore(kv, preparation);
  const stored = await readRecord(kv, storeCodec, storeKey, call);
  if (stored === undefined) return createStore(kv, preparation);
  await checkRaisedCopies(kv, stored.record, preparation);
  return stored.record;
}

/** Steps 2 and 3. No volume is opened. It is safe to repeat. */
export async function prepareDirectory(
  kv: Kv,
  store: StoreEntry,
  preparation: NodePreparation,
  call: CallOptions,
): Promise<StoreDirectory> {
  const { own, catalog, node } = preparation;
  const directory = await joinStore(own, store.id);
  await directory.raiseFormatLevel();
  if ((await readClasses(kv, call)).length === 0) await createEngineVolumes(kv, directory, preparation);
  const entries = await collectRecords(kv, volumeCodec, allVolumes, call);
  if (directory.initialised) await findConfigured(directory, own.initialVolumes, entries);
  else await makeFirstVolumes(directory, { ...own, initialVolumes: disksToCreate(own.initialVolumes, entries) });
  await directory.findMoved(pathsOf(own.initialVolumes).filter((path) => !isUrl(path)));
  await directory.recordCatalog(catalog);
  await directory.recordNode(node);
  return directory;
}

async function createStore(kv: Kv, preparation: NodePreparation): Promise<StoreEntry> {
  const { own, catalog } = preparation;
  const directory = await readStoreDirectory(own, pathsOf(own.initialVolumes));
  // A new store would collect the blocks of the old one as garbage.
  if (directory.initialised || directory.known.length > 0) {
    const advice =
      'Check the URL, or move the catalog there with `copyset catalog migrate`. ' +
      'If the catalog is lost, run `copyset catalog recover`';
    const problem = `${own.path} has a store, but the catalog at ${catalog} is empty`;
    throw new CopysetError('precondition_failed', `${problem}. ${advice}`);
  }
  const planned = firstEntries(plannedVolumes(own.initialVolumes), placesOf(own.initialVolumes), own.clock);
  // A node with disks of its own expects more nodes with disks.
  const isComplete = planned.length > 0 && planned.every(({ path }) => isUrl(path));
  const { copies } = preparation;
  const first = isComplete || copies !== undefined ? firstCopies(copies, planned) : { copies: usualCopies };
  if (isComplete) refuseUnbalanced(first.copies, planned);
  return writeStoreEntry(kv, { id: directory.storeId, ...first }, own.clock);
}

/** The configured volumes, with provisional ids. */
function plannedVolumes(volumes: InitialVolumes): { readonly id: VolumeId; readonly path: string }[] {
  const paths = typeof volumes === 'number' ? Array.from({ length: volumes }, (_, at) => `/v${at}`) : pathsOf(volumes);
  return paths.map((path, at) => ({ id: `volume-${at + 1}` as VolumeId, path }));
}

async function createEngineVolumes(kv: Kv, directory: StoreDirectory, { own, node }: NodePreparation): Promise<void> {
  const places = placesOf(own.initialVolumes);
  await makeFirstVolumes(directory, { ...own, initialVolumes: places.filter(({ path }) => isUrl(path)) });
  const disks = plannedVolumes(own.initialVolumes).filter(({ path }) => !isUrl(path));
  const engines = directory.known.filter(({ path }) => isUrl(path));
  const entries = firstEntries(engines, places, own.clock, { node, own: disks, others: [] });
  const measured = entries.map((entry) => ({ entry }));
  await writeFirstVolumes(kv, weighNewVolumes(measured, []));
}

/**
 * A node that is given no paths creates volumes in its data directory only if the other nodes have done the same.
 * Otherwise a forgotten option would move the site's data to a system disk.
 */
function disksToCreate(volumes: InitialVolumes, entries: readonly VolumeEntry[]): InitialVolumes {
  if (typeof volumes !== 'number') return volumes.filter(({ path }) => !isUrl(path));
  return entries.length === 0 || entries.some(({ path }) => /\/volumes\/v\d+$/.test(path)) ? volumes : [];
}

/** Records the volumes of the store that this node can see at configured paths, as on a shared file system. */
async function findConfigured(
  directory: StoreDirectory,
  volumes: InitialVolumes,
  entries: readonly VolumeEntry[],
): Promise<void> {
  const isNew = (path: string) => !isUrl(path) && !directory.known.some((known) => known.path === path);
  const results = await Promise.allSettled(
    pathsOf(volumes)
      .filter(isNew)
      .map((path) => directory.identifyVolume(path)),
  );
  for (const result of results) {
    const found = result.status === 'fulfilled' ? result.value : undefined;
    if (found !== undefined && entries.some(({ id, path }) => id === found.id && path === found.path))
      await directory.remember({ id: found.id, path: found.path });
  }
}

/** Step 4. The registry must have all volumes of the catalog. */
export async function addFirstVolumes(
  { registry, repair: { kv } }: Storage,
  directory: StoreDirectory,
  { own, node, labels }: Pick<NodePreparation, 'own' | 'node'> & Pick<SitePlace, 'labels'>,
): Promise<void> {
  if (directory.initialised) return;
  const added = directory.local.filter(({ id }) => registry.get(id) === undefined);
  const others = registry.all().flatMap(({ entry }) => (entry.state === 'active' ? entry : []));
  const entries = firstEntries(added, placesOf(own.initialVolumes), own.clock, {
    node,
    labels,
    own: directory.local,
    others,
  });
  const opened = await Promise.all(entries.map((entry) => directory.open(entry)));
  const volumes = entries.map((entry, at) => ({ entry, node, volume: opened[at] }));
  const measured = onTheirDisks(await measureVolumes(volumes, own.clock), others, (await own.home.space()).disks);
  for (const [at, { entry }] of measured.entries()) registry.set(entry, opened[at]);
  // The weights depend on those of the nodes that have joined by now. Another node may also have added the same
  // volumes, if they are on a shared file system.
  const missing = (listed: readonly VolumeEntry[]) =>
    weighNewVolumes(measured, listed).filter(({ id }) => !listed.some((each) => each.id === id));
  const add = () => changeManyVolumes(kv, missing);
  const isTransient = (error: unknown) => isCopysetError(error, 'conflict');
  await retry(add, { policy: whileOthersJoin, clock: own.clock, random: own.random, isTransient, isOver: () => false });
  await directory.markInitialised();
}
