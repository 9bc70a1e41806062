/**
 * Finds what only the catalog can reveal: the copies that volumes lack among the blocks written since a revision, and
 * the blocks that no volume has, which can happen after several volumes were restored from backups.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { ShownJob } from '../../base/jobs/jobs.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { partitionOf } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { listBuckets } from '../catalog/buckets.ts';
import { keyPrefixes, type RecordKind } from '../catalog/codec.ts';
import { allLayouts, layoutCodec } from '../catalog/records/layout-entry.ts';
import { allVolumePositions, volumePositionCodec } from '../catalog/records/volume-position.ts';
import { blockOfRepairKey, enqueueRepairs, type RepairEntry, scanRepairQueue } from '../catalog/repair-queue.ts';
import { scanRecords } from '../catalog/stored.ts';
import { bucketsByClass } from '../catalog/used-classes.ts';
import type { Change, Revision } from '../kv/kv.ts';
import { type ClassLayout, copysetOf, copysetOfPartition, holdersOf } from '../layout/layout.ts';
import { contentsOf } from '../object/collect/mark-phase.ts';
import type { ComparisonScope } from '../replica/compare-partitions.ts';
import { haveLastCopies, inClasses, mayFail, storedOn } from '../replica/core/may-fail.ts';
import { slotsNeeded } from '../replica/core/spare.ts';
import { type WantedSlot, wanted } from '../replica/core/wanted.ts';
import { readHoldings } from '../replica/holdings.ts';
import { isStored } from '../replica/readability.ts';
import { isVolumeUnavailable } from '../replica/scrub.ts';
import { withVolumeTimeout } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';
import { hasCopy } from '../volume/has-copies.ts';
import type { Volume } from '../volume/volume.ts';
import { blocksIn, type ContentCheck, checkAllContents } from './check-contents.ts';
import { classesInUse } from './removal-plan.ts';
import type { SearchPosition } from './search-position.ts';

const changesPerPage = 500;
/** If more copies are missing, a comparison finds them faster, and needs no list of them in memory. */
const maxRecentlyMissing = 10_000;
/** A longer repair queue must not delay the opening of a volume. */
const maxRecalledEntries = 10_000;

/**
 * Whether the commit may depend on new copies. Only its keys are examined, because it may contain records that only a
 * newer program can decode.
 */
export function addsCopies(change: Change): boolean {
  const hasContent = change.puts.some(({ key }) => isOf('object', key) || isOf('part', key));
  return movesPartitions(change) || hasContent || repairedBlocks(change).length > 0;
}

export type RecentWrites = {
  readonly volumes: ReadonlySet<VolumeId>;
  readonly after: Revision;
  /** The result of `partitionsMovingTo` at that revision, or undefined if it is not known. */
  readonly moving: readonly number[] | undefined;
};

export type RecentFindings = {
  readonly missing: readonly RepairEntry[];
  /**
   * The partitions that moves may have written to the volumes. The log does not name their blocks, so they must be
   * compared. Undefined stands for all partitions of the volumes.
   */
  readonly moved: ReadonlySet<number> | undefined;
};

/**
 * Finds the copies that are missing from `volumes`, among the blocks referenced by commits later than revision `after`.
 * Returns undefined if some block is on no volume, because it may have been either deleted or lost. Throws
 * `kv.compacted` if the change log does not go back far enough.
 */
export async function findMissingSince(
  storage: Storage,
  { volumes, after, moving }: RecentWrites,
  options: CallOptions,
): Promise<RecentFindings | undefined> {
  const missing = new Map<string, RepairEntry>();
  let moved: Set<number> | undefined;
  // Stop at a fixed revision, because a busy site never runs out of changes.
  const { revision: end } = await storage.repair.kv.status(options);
  for (let from = after; from < end;) {
    const changes = await storage.repair.kv.changes(from, changesPerPage, options);
    if (changes.some(movesPartitions)) await storage.layouts.refreshAll(options);
    for (const change of changes) {
      if (movesPartitions(change)) {
        // A commit that ends a move no longer names the partition, so the moves that were running count too.
        moved ??= new Set(moving);
        for (const partition of partitionsMovingTo(layoutsOf(change), volumes)) moved.add(partition);
      }
      for await (const address of blocksOf(storage, change, options)) {
        const lacking = await volumesWithout(storage, volumes, address, options);
        if (lacking === undefined) return undefined;
        if (lacking.length > 0) missing.set(`${address.classId} ${address.name}`, { ...address, volumes: lacking });
        if (missing.size === maxRecentlyMissing) return { missing: [...missing.values()], moved: undefined };
      }
    }
    from = changes.at(-1)?.revision ?? end;
  }
  return { missing: [...missing.values()], moved: moved === undefined ? new Set() : moving && moved };
}

/** The moving partitions that have one of the volumes in their copyset, in any of these layouts. */
export function partitionsMovingTo(layouts: readonly ClassLayout[], volumes: ReadonlySet<VolumeId>): number[] {
  const ofClass = (layout: ClassLayout) =>
    [...layout.moving.keys()].filter((partition) =>
      copysetOfPartition(layout, partition).some((id) => volumes.has(id)),
    );
  return [...new Set(layouts.flatMap(ofClass))];
}

/**
 * Whether some block of `volumes` may be gone without a trace in the lists of its holders. That takes so many holders
 * that are behind or given up that the others could not restore the block.
 *
 * Call this after the holders were listed. They flag themselves as behind before they answer, and stay flagged until
 * their own search has ended. So the first of them to get here sees all the flags.
 */
export async function mayHaveLostBlocks(
  { repair: { kv, layouts, registry } }: Storage,
  volumes: ReadonlySet<VolumeId>,
  options: CallOptions,
): Promise<boolean> {
  const trusted = new Set(registry.holding().map(({ entry }) => entry.id)).difference(volumes);
  for await (const { record } of scanRecords(kv, volumePositionCodec, allVolumePositions, options))
    if (record.isBehind === true) trusted.delete(record.volume);
  const classes = await bucketsByClass(kv, await listBuckets(kv, options), options);
  const placed = { volumes: registry.all().map(({ entry }) => entry), layouts: await layouts.loadAll(options) };
  // A block in the repair queue has left a trace there.
  const holdings = { ...inClasses(placed, classes.keys()), trusted, queued: new Map() };
  return mayFail(holdings, { only: storedOn([...volumes]) }) < 0;
}

/** Whether any layout was written after this revision. */
export async function hasNewLayout({ repair }: Storage, after: Revision, options: CallOptions): Promise<boolean> {
  for await (const { revision } of scanRecords(repair.kv, { decode: () => undefined }, allLayouts, options))
    if (revision > after) return true;
  return false;
}

export type LostOptions = CallOptions & {
  /** Whether the blocks of this partition are looked for. By default, all are. */
  readonly includes?: ComparisonScope['includes'];
  readonly position?: SearchPosition | undefined;
  /** The search advances this job by the records that it has checked. */
  readonly job?: ShownJob | undefined;
};

/** Queues the blocks in use that have no copy, or too few fragments. Reads the whole catalog. */
export function enqueueLost(storage: Storage, { includes, position, job, signal }: LostOptions): Promise<void> {
  // A volume that stops answering must not end the search. Repair finds out whether the block is really lost.
  const asMissing = (error: unknown) => {
    throwIfAborted(signal);
    if (!isVolumeUnavailable(error)) throw error;
    return false;
  };
  const findLacking: FindLacking = async (layout, address) => {
    const isThere = await isStored(storage, layout, address, { signal }).catch(asMissing);
    return isThere ? undefined : copysetOf(layout, address.name);
  };
  const isAtRisk: BlockSearch['isAtRisk'] = ({ name }, layout) => includes?.(layout, partitionOf(name)) !== false;
  return enqueueBlocksInUse(storage, findLacking, { signal, isAtRisk, counts: () => true, position, job });
}

/** Whether silent volumes cannot be given up, because too few of the other holders are trusted. */
export async function dependsOnSilentVolumes(storage: Storage, options: CallOptions): Promise<boolean> {
  const { registry } = storage;
  const silent = registry.holding().flatMap(({ entry: { id } }) => (registry.isSilent(id) ? id : []));
  if (silent.length === 0) return false;
  return haveLastCopies(inClasses(await readHoldings(storage, options), await classesInUse(storage, options)), silent);
}

/**
 * Queues the blocks in use that these volumes lack. Unlike a comparison, this needs no other holder, but it reads the
 * whole catalog. During a move, it is enough that either end has the block. Returns false if blocks were left out
 * because their manifest cannot be read until a silent volume returns.
 */
export async function enqueueLacking(
  storage: Storage,
  volumes: readonly VolumeId[],
  { job, ...options }: Pick<LostOptions, 'job' | 'signal'>,
): Promise<boolean> {
  const { registry, layouts, clock } = storage.repair;
  const isOn = async (id: VolumeId, address: BlockAddress) => {
    const volume = registry.isOffline(id) ? undefined : registry.volume(id);
    if (volume === undefined && volumes.includes(id)) throw new CopysetError('volume.gone', `volume ${id} is offline`);
    return volume !== undefined && (await withVolumeTimeout(clock, options, (call) => hasCopy(volume, address, call)));
  };
  const findLacking: FindLacking = async (layout, { name }) => {
    const movesCopies = layout.coded === undefined && layout.moving.has(partitionOf(name));
    const lacking: VolumeId[] = [];
    for (const { address, holders } of wanted(layout, name)) {
      const own = holders.filter((id) => volumes.includes(id));
      if (own.length === 0) continue;
      const asked = movesCopies ? holdersOf(layout, name) : holders;
      if (!(await Promise.all(asked.map((id) => isOn(id, address)))).includes(true)) lacking.push(...own);
    }
    return lacking.length > 0 ? lacking : undefined;
  };
  let isComplete = true;
  const onUnreadable = async ({ classId, name }: BlockAddress) => {
    const layout = await layouts.current(classId, options);
    // With one copy, no silent volume can have a block that these volumes lack.
    const isRedundant = wanted(layout, name).length > 1;
    if (isRedundant && holdersOf(layout, name).some((id) => registry.isSilent(id))) isComplete = false;
  };
  const isAtRisk: BlockSearch['isAtRisk'] = ({ name }, layout) =>
    holdersOf(layout, name).some((id) => volumes.includes(id));
  await enqueueBlocksInUse(storage, findLacking, { ...options, onUnreadable, isAtRisk, counts: () => false, job });
  return isComplete;
}

/** Returns the volumes that lack the block, or undefined if it needs no repair. */
type FindLacking = (layout: ClassLayout, address: BlockAddress) => Promise<readonly VolumeId[] | undefined>;

type BlockSearch = Omit<ContentCheck<RepairEntry>, 'examine'> & Pick<LostOptions, 'position' | 'job'>;

async function enqueueBlocksInUse(storage: Storage, findLacking: FindLacking, search: BlockSearch): Promise<void> {
  const { kv, layouts, clock } = storage.repair;
  const call = { signal: search.signal };
  const examine = async (address: BlockAddress) => {
    const volumes = await findLacking(await layouts.current(address.classId, call), address);
    return volumes && { ...address, volumes };
  };
  const resumed = await search.position?.resume(call);
  for await (const { found, next, records } of checkAllContents(storage, resumed?.next, { ...search, examine })) {
    const entries = found.flatMap(({ findings }) => findings);
    await enqueueRepairs(kv, entries, clock.wallMs(), call);
    await search.position?.advance({ next }, call);
    search.job?.advance(records);
  }
  await search.position?.end(call);
}

/** Tells volumes that were just opened which of their copies wait for repair, so that no PUT counts on those. */
export async function recallDamage(storage: Storage, volumes: readonly Volume[], call: CallOptions): Promise<void> {
  const { kv, layouts } = storage.repair;
  let left = maxRecalledEntries;
  for await (const { record } of scanRepairQueue(kv, call)) {
    for (const volume of volumes.filter(({ id }) => record.volumes.includes(id))) {
      const slots = wanted(await layouts.current(record.classId, call), record.name);
      // Any node may have queued the block, so this is no evidence against the disk.
      for (const { address, holders } of slots)
        if (holders.includes(volume.id)) volume.reportDamage?.(address, { isFromPeer: true });
    }
    if (--left === 0) return;
  }
}

function layoutsOf({ puts }: Change): ClassLayout[] {
  return puts.filter(({ key }) => isOf('layout', key)).map(({ value }) => layoutCodec.decode(value));
}

function movesPartitions({ puts }: Change): boolean {
  return puts.some(({ key }) => isOf('layout', key));
}

/**
 * Returns the blocks whose repair this commit completes. A repair ends by deleting its record, and from then on the
 * catalog relies on the new copies.
 */
function repairedBlocks({ deletes }: Change): BlockAddress[] {
  return deletes.filter((key) => isOf('repair', key)).map((key) => ({ ...blockOfRepairKey(key), fragment: 0 }));
}

function isOf(kind: RecordKind, key: Uint8Array): boolean {
  return key[0] === keyPrefixes[kind].charCodeAt(0);
}

async function* blocksOf(storage: Storage, change: Change, options: CallOptions): AsyncGenerator<BlockAddress> {
  yield* repairedBlocks(change);
  for (const content of contentsOf(change)) yield* blocksIn(storage, content, options);
}

/** Returns those of `volumes` that should have the block but do not, or undefined if no volume can restore it. */
async function volumesWithout(
  storage: Storage,
  volumes: ReadonlySet<VolumeId>,
  address: BlockAddress,
  options: CallOptions,
): Promise<VolumeId[] | undefined> {
  const { layouts, registry } = storage.repair;
  const layout = await layouts.current(address.classId, options);
  const slots = wanted(layout, address.name);
  const isFilled = async ({ volume: id, address: own }: WantedSlot) => {
    if (id === undefined) return false;
    const volume = volumes.has(id) || !registry.isOffline(id) ? registry.volume(id) : undefined;
    return volume && hasCopy(volume, own, options);
  };
  const checked = slots.filter(({ volume }) => volume !== undefined && volumes.has(volume));
  const isThere = await Promise.all(checked.map(isFilled));
  const lacking = checked.filter((_, at) => isThere[at] === false);
  if (lacking.length === 0) return [];
  const isElsewhere = await Promise.all(slots.filter((slot) => !lacking.includes(slot)).map(isFilled));
  const isInCopyset = isElsewhere.filter((there) => there !== false).length >= slotsNeeded(address.classId);
  // After a change of the layout, the block may still be on its earlier volumes.
  if (!isInCopyset && !(await isStored(storage, layout, address, options))) return undefined;
  return lacking.flatMap(({ volume }) => volume ?? []);
}
