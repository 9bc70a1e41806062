/**
 * Creates the records of a new store, or checks those of an existing one. A lost catalog is never treated as a new
 * store.
 */

import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { VolumeSpec } from '../../contracts/options/initial-volumes.ts';
import { nameAlgorithm } from '../../contracts/storage/block-name.ts';
import { requireReleasedLevel, supportedFormatLevel } from '../../contracts/storage/format-level.ts';
import { absoluteLocation, isUrl, shareEngine } from '../../contracts/storage/volume-location.ts';
import type { AccessKey } from '../access/credentials.ts';
import { type StoreEntry, storeCodec, storeKey } from '../catalog/records/store-entry.ts';
import { allVolumes, type VolumeEntry, volumeCodec, volumeKey } from '../catalog/records/volume-entry.ts';
import { collectRecords, readRecord, scanRecords } from '../catalog/stored.ts';
import type { Kv, Put } from '../kv/kv.ts';
import type { DomainPath } from '../layout/layout.ts';
import { changeVolumes } from '../replica/change-volumes.ts';
import { copiesFor } from '../replica/core/default-copies.ts';
import type { OpenCatalog } from './catalog/open-catalog.ts';
import type { StoreDirectory } from './directory/store-directory.ts';
import type { KnownVolume } from './directory/store-file.ts';
import { domainInSite, domainOf, onTheirDisks, refuseUnbalanced, type SitePlace } from './failure-domain.ts';
import type { Storage } from './storage.ts';
import { measureVolumes, weighNewVolumes } from './weights.ts';

export type StoreSettings = {
  /** The number of copies (M). The default is one for each failure domain, up to three. */
  readonly copies: number | undefined;
};

/** A store whose catalog is open. */
export type OpenStore = {
  readonly directory: StoreDirectory;
  readonly catalog: OpenCatalog;
  readonly store: StoreEntry;
  /** The root key. */
  readonly key: AccessKey;
  /** Undefined if the root key cannot decrypt it. */
  readonly dataKey: Uint8Array | undefined;
};

export type Preparation = StoreSettings & {
  readonly kv: Kv;
  readonly directory: StoreDirectory;
  readonly clock: Clock;
  /** Weights and failure domains of the initial volumes. */
  readonly places: readonly VolumeSpec[];
};

const volumesPerCommit = 50;
/** A store that has mostly disks starts after this time, even if a volume in a storage engine opens only later. */
const engineWaitMs = 2_000;

/** Checks whether this program can use the store, without writing anything. */
export async function checkStore(kv: Kv, settings: StoreSettings): Promise<void> {
  const stored = await readRecord(kv, storeCodec, storeKey);
  if (stored !== undefined) checkSettings(stored.record, settings);
  await collectRecords(kv, volumeCodec, allVolumes);
}

/**
 * Creates or loads the store's record. It repeats the checks of `checkStore`, because the catalog may have been rebuilt
 * in the meantime.
 */
export async function prepareStore(preparation: Preparation): Promise<StoreEntry> {
  const { kv, directory, clock, copies, places } = preparation;
  const stored = await readRecord(kv, storeCodec, storeKey);
  if (stored !== undefined) {
    checkSettings(stored.record, preparation);
    await checkRaisedCopies(kv, stored.record, preparation);
    await directory.markInitialised();
    await recordMoves(kv, directory.known);
    return stored.record;
  }
  if (directory.initialised)
    throw new CopysetError(
      'catalog.damaged',
      'the catalog is empty but should not be; reconnect the volumes with its journals',
    );
  const volumes = firstEntries(directory.known, places, clock);
  refuseUnbalanced(copies ?? copiesFor(volumes), volumes);
  const open = async (entry: VolumeEntry) => ({
    entry,
    volume: isUrl(entry.path) ? undefined : await directory.open(entry),
  });
  const measured = onTheirDisks(await measureVolumes(await Promise.all(volumes.map(open)), clock));
  const entries = weighNewVolumes(measured, []);
  await writeFirstVolumes(kv, entries);
  const entry = await writeStoreEntry(kv, { id: directory.storeId, ...firstCopies(copies, entries) }, clock);
  await directory.markInitialised();
  return entry;
}

type FirstCopies = Pick<StoreEntry, 'copies' | 'copiesSource'>;

/** Returns what the record of a new store says about copies. `configured` is the value of the option `replicas`. */
export function firstCopies(configured: number | undefined, volumes: readonly VolumeEntry[]): FirstCopies {
  if (configured !== undefined) return { copies: configured, copiesSource: 'chosen' };
  return { copies: copiesFor(volumes), copiesSource: 'domains' };
}

/** Writes the entries of the first volumes and the first layouts. */
export async function writeFirstVolumes(kv: Kv, volumes: readonly VolumeEntry[]): Promise<void> {
  // The volumes of a large store do not fit in one commit. If the start is interrupted here, the next one writes them
  // all again.
  for (let at = 0; at < volumes.length; at += volumesPerCommit)
    await kv.commit({ put: volumes.slice(at, at + volumesPerCommit).map(putVolume) });
  await changeVolumes(kv, () => []);
}

type NewStore = Pick<StoreEntry, 'id'> & FirstCopies;

export async function writeStoreEntry(kv: Kv, store: NewStore, clock: Clock): Promise<StoreEntry> {
  const createdAtMs = Math.floor(clock.wallMs());
  const entry: StoreEntry = { ...store, createdAtMs, hashAlgorithm: nameAlgorithm, formatLevel: supportedFormatLevel };
  await kv.commit({ put: [{ key: storeKey, value: storeCodec.encode(entry) }] });
  return entry;
}

/**
 * Builds the entries of the initial volumes. Volumes in the same storage engine get the same failure domain, unless the
 * configuration specifies their domains.
 */
export function firstEntries(
  known: readonly KnownVolume[],
  places: readonly VolumeSpec[],
  clock: Clock,
  site?: SitePlace,
): VolumeEntry[] {
  const entries: VolumeEntry[] = [];
  const others = site?.others.map(({ domain }) => domain);
  for (const volume of known) {
    const place = places.find(({ path }) => absoluteLocation(path) === volume.path);
    const neighbor = entries.find(({ path }) => shareEngine(path, volume.path));
    const given = place?.domain ?? neighbor?.domain.join('/');
    const domain = site === undefined ? given : domainInSite(volume, given, site);
    entries.push(entryOf(volume, clock, { ...place, domain }, others));
  }
  return entries;
}

function putVolume(entry: VolumeEntry): Put {
  return { key: volumeKey(entry.id), value: volumeCodec.encode(entry) };
}

function checkSettings(stored: StoreEntry, { copies }: StoreSettings): void {
  requireReleasedLevel(stored.formatLevel, 'The catalog');
  if (copies !== undefined && copies < stored.copies && stored.copiesSource !== 'domains')
    throw new CopysetError(
      'request.invalid',
      `this store was created with ${stored.copies} copies, so \`replicas\` cannot be lowered to ${copies}. ` +
        'To give a bucket fewer, use `copyset bucket placement`',
    );
}

/**
 * Rejects a raised `replicas` that the volumes cannot hold, because new buckets might take no writes. A volume counts
 * until it is forgotten, so that no failure prevents a start.
 */
export async function checkRaisedCopies(kv: Kv, stored: StoreEntry, { copies }: StoreSettings): Promise<void> {
  if (copies === undefined || (copies <= stored.copies && stored.copiesSource !== 'domains')) return;
  const volumes = await collectRecords(kv, volumeCodec, allVolumes);
  const domains = new Set(volumes.map(({ domain }) => domain.join('/'))).size;
  // A new site gets its first volumes only after this check.
  if (domains === 0 || copies <= domains) return;
  throw new CopysetError(
    'request.invalid',
    `${copies} copies need at least ${copies} failure domains, but this store has ${domains}. Start without ` +
      '`replicas`, add disks with `copyset volume add`, and raise it then',
  );
}

/** Records the new paths if the data directory was moved. */
export async function recordMoves(kv: Kv, known: readonly KnownVolume[]): Promise<void> {
  for await (const { key, value, record } of scanRecords(kv, volumeCodec, allVolumes)) {
    const path = known.find(({ id }) => id === record.id)?.path ?? record.path;
    if (path === record.path) continue;
    const put = [{ key, value: volumeCodec.encode({ ...record, path }) }];
    await kv.commit({ expect: [{ kind: 'value', key, value }], put });
  }
}

export type VolumePlace = {
  readonly weight?: number | undefined;
  readonly domain?: string | undefined;
  readonly kind?: string | undefined;
};

/**
 * Builds the catalog entry of a volume. If no domain is given, the volume becomes its own disk-level failure domain, on
 * the same node as the other volumes. If no weight is given, it is 1 until `weighNewVolumes` derives it.
 */
export function entryOf(
  { id, path }: KnownVolume,
  clock: Clock,
  { weight, domain = id, kind }: VolumePlace = {},
  others: readonly DomainPath[] = [],
): VolumeEntry {
  const addedAtMs = Math.floor(clock.wallMs());
  const chosen = weight === undefined ? { weight: 1 } : { weight, isWeightChosen: true };
  return { id, path, state: 'active', ...chosen, domain: domainOf(domain, others), addedAtMs, kind };
}

/** Loads the volumes that the catalog knows and opens them, except lost ones. */
export async function loadRegistry(storage: Storage, directory: Pick<StoreDirectory, 'open'>): Promise<void> {
  const entries = await collectRecords(storage.repair.kv, volumeCodec, allVolumes);
  const sorted = entries.toSorted(byAge);
  using limit = deadline(storage.repair.clock, engineWaitMs, 'opening volumes in storage engines');
  const hasMostlyDisks = entries.filter(({ path }) => isUrl(path)).length <= entries.length / 2;
  const open = async (entry: VolumeEntry) =>
    entry.state === 'lost' ? undefined : directory.open(entry, hasMostlyDisks && isUrl(entry.path) ? limit : {});
  const opened = await Promise.all(sorted.map(open));
  for (const [at, entry] of sorted.entries()) storage.registry.set(entry, opened[at]);
}

/** Sorts volumes by the time when they were added, and then by path (`v9` before `v10`). */
export function byAge(left: VolumeEntry, right: VolumeEntry): number {
  return left.addedAtMs - right.addedAtMs || left.path.length - right.path.length || (left.path < right.path ? -1 : 1);
}
