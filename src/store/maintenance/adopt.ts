/** Adds a volume to the store: an empty directory, a volume that was removed, or a known one that was offline. */

import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import type { NewVolume } from '../../contracts/admin/volume-service.ts';
import type { VolumeSpec } from '../../contracts/options/initial-volumes.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { absoluteLocation, isUrl, shareEngine } from '../../contracts/storage/volume-location.ts';
import { removeVolumeEntry } from '../catalog/placement.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { readWithheld } from '../catalog/volume-claims.ts';
import type { OpenVolume } from '../replica/change-volumes.ts';
import { givenDomainOf } from '../replica/core/disk-domains.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import { openTimeoutMs, type StoreDirectory } from '../startup/directory/store-directory.ts';
import type { KnownVolume } from '../startup/directory/store-file.ts';
import { domainInSite, refuseOverload } from '../startup/failure-domain.ts';
import { entryOf } from '../startup/prepare-store.ts';
import type { Storage } from '../startup/storage.ts';
import { ownerFileInStore } from '../startup/volumes/own-endpoint.ts';
import { looksUnmounted, refuseMissingDisk, volumeAnswerTimeoutMs } from '../startup/volumes/volumes.ts';
import { measureVolumes, weighNewVolumes } from '../startup/weights.ts';
import type { Duties } from './duties.ts';
import { chooseJournalVolumes, journalsWanted } from './journal-monitor.ts';
import type { VolumePositions } from './volume-positions.ts';

/**
 * How long to wait for a volume in a storage engine to open. That takes the volume's lease, and about 25 requests one
 * after the other.
 */
export const maxOpeningMs = 180_000;
const pollIntervalMs = 500;
/** A lost or retired volume that does not work is retried only after this time, because opening takes a lot of I/O. */
export const retryMs = 60_000;

export type AdoptContext = {
  readonly storage: Storage;
  readonly directory: StoreDirectory;
  readonly positions: Pick<VolumePositions, 'opened' | 'forget'>;
  /** The configured weight, failure domain and kind of each volume. */
  readonly places: readonly VolumeSpec[];
  /** The name of this node, if the store is a site of nodes. */
  readonly node?: string | undefined;
};

/** A volume to add. If it `replaces` another volume, it inherits that volume's failure domain and a chosen weight. */
export type AdoptedVolume = NewVolume & {
  readonly replaces?: VolumeId;
  /** Whether to create the volume although the disk that was at its path seems not to be mounted. */
  readonly force?: boolean;
};

/** Creates or opens the volume and builds its catalog entry. The volume is not added to any layout yet. */
export async function adoptVolume(
  adoptContext: AdoptContext,
  input: AdoptedVolume,
  options: CallOptions,
): Promise<OpenVolume> {
  const { storage, directory, positions } = adoptContext;
  throwIfAborted(options.signal);
  const found = await directory.identifyVolume(input.path, volumeAnswerTimeoutMs(input.path));
  if (found === undefined && !isUrl(input.path)) {
    await refuseMissingDisk(input.path, disksOf(adoptContext));
    if (input.force !== true && (await isDiskUnmounted(adoptContext, input.path)))
      throw new CopysetError(
        'request.invalid',
        `${input.path} had a volume, and is now an empty place on the system disk. Is its disk mounted? To put a ` +
          'volume on the system disk, choose another path.',
      );
  } else if (found?.id === input.replaces && input.replaces !== undefined)
    throw new CopysetError(
      'precondition_failed',
      `${input.path} still holds volume ${input.replaces}. Mount the new disk there, or give the path of the new disk.`,
    );
  const owned = found && storage.registry.get(found.id);
  if (owned?.entry.state === 'active' && owned.isOnOtherNode && owned.volume !== undefined && !owned.isOffline)
    throw new CopysetError('already_exists', `${input.path} is already volume ${found?.id} of this store`);
  // A link or a second mount can lead to a volume that is in use under another path.
  if (input.replaces !== undefined && (owned?.entry.state === 'active' || owned?.entry.state === 'draining'))
    throw cannotReplace(input.path, owned.entry.id);
  const ownerFile = () => ownerFileInStore(storage.repair.kv, input.path, options);
  const ownerFileBefore = await ownerFile();
  const known = await directory.makeOrRegister(input.path);
  const volume = await openAndWait(adoptContext, known, options);
  if (volume === undefined) throw await whyNotOpened(storage, known, options);
  const before = storage.registry.get(known.id)?.entry;
  if (before?.state === 'active' && before.path === known.path) {
    throw new CopysetError('already_exists', `${input.path} is already volume ${known.id} of this store`);
  }
  if (before?.state === 'retired') {
    throw new CopysetError(
      'volume.retired',
      `volume ${known.id} was retired, by an operator or after a failed sync. Keep its files until ` +
        '`copyset status` reports no lost data; then empty the directory to add it as a new volume',
    );
  }
  try {
    if (before === undefined && (await ownerFile()) !== ownerFileBefore)
      throw new CopysetError(
        'request.invalid',
        `${input.path} is in a bucket of this store, so its copies would be lost together with the others. ` +
          'Give the endpoint of another store, and delete the few objects that are now at this place.',
      );
    const entry = await weigh(adoptContext, { entry: newEntry(adoptContext, known, input), volume }, options);
    // A volume that was not active needs no position, because its blocks are compared when partitions move to it.
    if (before?.state === 'active') await positions.opened([volume], options);
    else await positions.forget(known.id, options);
    return { entry, volume };
  } catch (error) {
    // If the command was interrupted, its repetition may already be using the volume.
    if (before === undefined && options.signal?.aborted !== true) await directory.forget(known.id);
    throw error;
  }
}

/** The error for a replacement whose new path has a volume that is in use. */
export function cannotReplace(path: string, id: VolumeId): CopysetError {
  return new CopysetError(
    'already_exists',
    `${path} is already volume ${id} of this store, so it adds no disk. Give an empty directory on the new disk. ` +
      'To do without the old volume, run `copyset volume forget`.',
  );
}

type DiskContext = Pick<AdoptContext, 'storage' | 'node'> & {
  readonly directory: Pick<StoreDirectory, 'path' | 'identifyVolume'>;
};

/** Whether a volume of this machine is missing at `path`, probably only because its disk is not mounted. */
export async function isDiskUnmounted(context: DiskContext, path: string): Promise<boolean> {
  const { storage, directory, node } = context;
  const wasHere = ({ entry, node: owner }: RegisteredVolume) => entry.path === path && owner === node;
  if (!storage.registry.all().some(wasHere) || !(await looksUnmounted(path, disksOf(context)))) return false;
  return (await directory.identifyVolume(path)) === undefined;
}

function disksOf({ storage, directory }: DiskContext) {
  const others = storage.registry
    .holding()
    .filter(({ volume, isOffline, isOnOtherNode }) => volume !== undefined && !isOffline && !isOnOtherNode)
    .map(({ entry }) => entry.path);
  return { home: directory.path, others, clock: storage.repair.clock };
}

async function whyNotOpened({ repair }: Storage, { id, path }: KnownVolume, call: CallOptions): Promise<CopysetError> {
  if (!(await readWithheld(repair.kv, call)).some(({ volume }) => volume === id))
    return new CopysetError('volume.gone', `${path} cannot be opened as a volume`);
  return new CopysetError(
    'precondition_failed',
    `${path} was used with another copy of the catalog. Only if that site is gone for good, run ` +
      '`copyset catalog take-volumes --other-site-is-gone`, and then this command again.',
  );
}

/**
 * Opens a volume and waits for the result. A volume in a storage engine does not open until the lease of its previous
 * owner has expired, and an interrupted command may have left an opening that is still running.
 */
async function openAndWait({ storage, directory }: AdoptContext, known: KnownVolume, options: CallOptions) {
  const { clock } = storage.repair;
  const untilMs = clock.monotonicMs() + (isUrl(known.path) ? maxOpeningMs : openTimeoutMs);
  const opened = await directory.open(known, options);
  if (opened !== undefined) return opened;
  const isWorthWaiting = () => directory.isLoading(known.id) || clock.monotonicMs() < untilMs;
  while (directory.isOpening(known.id) && isWorthWaiting()) await clock.sleep(pollIntervalMs, options);
  return directory.volume(known.id);
}

/**
 * Builds the volume's catalog entry. Missing settings are taken from the replaced volume, the previous entry of the
 * volume, or the configuration.
 */
function newEntry(
  { storage, directory, places, node }: AdoptContext,
  known: KnownVolume,
  input: AdoptedVolume,
): VolumeEntry {
  const { registry, repair, context } = storage;
  const replaced = input.replaces && registry.get(input.replaces)?.entry;
  const previous = replaced ?? registry.get(known.id)?.entry;
  const configured = places.find(({ path }) => absoluteLocation(path) === known.path);
  const weight = input.weight ?? (previous === undefined ? configured?.weight : chosenWeightOf(previous));
  const previousDomain = previous && givenDomainOf(previous).join('/').replace(previous.id, known.id);
  const domain = input.domain ?? previousDomain ?? configured?.domain ?? domainOfEngine(known.path, registry.all());
  const kind = input.kind ?? previous?.kind ?? configured?.kind;
  const others = registry
    .all()
    .flatMap(({ entry }) => (entry.state === 'active' && entry.id !== known.id ? entry : []));
  const domains = others.map((other) => other.domain);
  const site = node === undefined ? undefined : { node, own: directory.local, others };
  const place = { weight, kind, domain: site === undefined ? domain : domainInSite(known, domain, site) };
  const entry = entryOf(known, repair.clock, place, domains);
  if (previous !== undefined) return { ...entry, weight: weight ?? previous.weight };
  // The check counts volumes, not bytes. Otherwise it would refuse a second small disk for a node that has too little.
  const counted = others.map((other) => ({
    ...other,
    domain: givenDomainOf(other),
    weight: other.capacityBytes === undefined ? other.weight : 1,
  }));
  if (input.allowUnbalanced !== true) refuseOverload(context.bucketDefaults.copies, [...counted, entry], entry);
  return entry;
}

function chosenWeightOf({ weight, isWeightChosen }: VolumeEntry): number | undefined {
  return isWeightChosen ? weight : undefined;
}

/** Derives the weight of the volume from its capacity, unless an operator has chosen one. */
async function weigh(
  { storage: { registry, repair }, node }: AdoptContext,
  added: OpenVolume,
  options: CallOptions,
): Promise<VolumeEntry> {
  const neighbors = registry
    .all()
    .filter(({ entry, isOffline, isOnOtherNode }) => entry.state === 'active' && !isOffline && !isOnOtherNode)
    .filter(({ entry }) => entry.id !== added.entry.id);
  const here = [added, ...neighbors].map(({ entry, volume }) => ({ entry, volume, node }));
  const measured = await measureVolumes(here, repair.clock, options);
  const existing = registry.all().map(({ entry }) => entry);
  return weighNewVolumes(measured.slice(0, 1), existing, measured.slice(1))[0] as VolumeEntry;
}

/**
 * Returns the failure domain of the other volumes in the same storage engine, because they all fail together. Returns
 * undefined if there are none, or if the operator has spread them over several domains.
 */
function domainOfEngine(path: string, registry: readonly RegisteredVolume[]): string | undefined {
  const inEngine = registry.filter(({ entry }) => entry.state === 'active' && shareEngine(entry.path, path));
  const domains = new Set(inEngine.map(({ entry }) => entry.domain.join('/')));
  return domains.size === 1 ? [...domains][0] : undefined;
}

export type RemoveContext = Omit<AdoptContext, 'places'> & {
  readonly catalog: Pick<OpenCatalog, 'journalVolumes' | 'moveJournals'>;
};

/** Removes a volume that is no longer needed from the store. The next start does not try to open it. */
export async function removeVolume(
  { storage, directory, positions, catalog }: RemoveContext,
  { entry }: RegisteredVolume,
  options: CallOptions,
): Promise<void> {
  const carriers = catalog.journalVolumes();
  if (carriers.includes(entry.id)) {
    const registry = storage.registry.all();
    const others = registry.filter(
      (registered) => registered.entry.id !== entry.id && carriers.includes(registered.entry.id),
    );
    await catalog.moveJournals(
      (chooseJournalVolumes(registry, carriers, journalsWanted(storage)) ?? others).map(
        (registered) => registered.entry,
      ),
    );
  }
  await removeVolumeEntry(storage.repair.kv, entry.id, options);
  storage.registry.delete(entry.id);
  await positions.forget(entry.id, options);
  await directory.forget(entry.id);
}

export type ReopenContext = {
  readonly storage: Pick<Storage, 'registry'>;
  readonly directory: StoreDirectory;
  readonly positions: Pick<VolumePositions, 'opened'>;
  readonly duties: Pick<Duties, 'mayOpen'>;
  readonly clock: Pick<Clock, 'monotonicMs'>;
};

/**
 * Opens known volumes again if they could not be opened before, or were offline and are back. take-back.ts handles lost
 * volumes.
 */
export async function reopenVolumes(context: ReopenContext, isGone: (id: VolumeId) => boolean): Promise<void> {
  const away = context.storage.registry
    .worthOpening()
    .filter(({ entry, volume, isOnOtherNode }) => volume === undefined || isOnOtherNode || isGone(entry.id))
    .filter(({ entry }) => context.duties.mayOpen(entry));
  await Promise.all(
    away.map((each) => (each.entry.state === 'retired' ? reopenRetired(context, each) : reopen(context, each))),
  );
}

/** A retired volume may stay broken for good. That must neither fill the log nor count as a failure of the caller. */
async function reopenRetired({ directory, clock }: ReopenContext, registered: RegisteredVolume): Promise<void> {
  const { entry, reopenAtMs = 0 } = registered;
  if (directory.volume(entry.id) === undefined) {
    if (clock.monotonicMs() < reopenAtMs) return;
    const isPresent = await isBack(directory, entry).catch(throwIfBug);
    if (isPresent === false) return;
    registered.reopenAtMs = clock.monotonicMs() + retryMs;
    if (isPresent) await directory.open(entry).catch(throwIfBug);
  }
  const opened = directory.volume(entry.id);
  if (opened === undefined) return;
  registered.volume = opened;
  registered.isOnOtherNode = false;
}

async function reopen({ directory, positions }: ReopenContext, registered: RegisteredVolume): Promise<void> {
  const { entry } = registered;
  const hasOpenedLate = directory.volume(entry.id) !== undefined && (!registered.volume || registered.isOnOtherNode);
  if (!(hasOpenedLate && isUrl(entry.path)) && !(await isBack(directory, entry))) return;
  if (registered.volume !== undefined && !registered.isOnOtherNode) {
    // Clear the handle first, so that a later round opens the volume even if the release hangs.
    registered.volume = undefined;
    await directory.release(entry.id);
  }
  const opened = await directory.open(entry);
  if (opened === undefined) return;
  await positions.opened([opened]);
  registered.volume = opened;
  registered.isOnOtherNode = false;
}

/** Whether the volume is at its path again. Returns false while the path hangs or the endpoint is unreachable. */
export async function isBack(directory: StoreDirectory, { id, path }: KnownVolume): Promise<boolean> {
  try {
    return (await directory.pollIdentity(path))?.id === id;
  } catch (error) {
    if (!isCopysetError(error, 'timeout', 'not_serving')) throw error;
    return false;
  }
}
