/**
 * Reads and verifies every copy once per period. In a site, each node verifies its own volumes, compares the partitions
 * whose first volume it has, and removes its own extra copies.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { type CopysetError, throwIfBug } from '../../base/errors.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import type { Finding } from '../../contracts/admin/contract.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { volumeCodec, volumeKey } from '../catalog/records/volume-entry.ts';
import { enqueueRepairs, type RepairEntry } from '../catalog/repair-queue.ts';
import { readRecord, unchanged } from '../catalog/stored.ts';
import { type Copyset, copysetOfPartition, holdersOfPartition } from '../layout/layout.ts';
import { markRecords } from '../object/collect/mark-phase.ts';
import type { BlockLocation } from '../replica/block-store.ts';
import { replicaClasses } from '../replica/change-volumes.ts';
import { Comparison, type ComparisonScope } from '../replica/compare-partitions.ts';
import { type PaceRule, Pacer } from '../replica/core/pacing.ts';
import { removeExtraCopies, type ScrubFinding, scrubVolume } from '../replica/scrub.ts';
import { withVolumeTimeout } from '../replica/volume-registry.ts';
import { type Storage, usersAreServed } from '../startup/storage.ts';
import type { BlockStat, Volume, VolumeUsage } from '../volume/volume.ts';
import type { Duties } from './duties.ts';
import { enqueueLost } from './missing-copies.ts';
import { classesInUse } from './removal-plan.ts';
import { SearchPosition } from './search-position.ts';

type ScrubScope = {
  /** The only volume to verify. */
  readonly only?: VolumeId | undefined;
  /** Gives every coded block the full check, instead of a share of them. */
  readonly deep?: boolean | undefined;
  /** Limits the scrub to this node's share of the work. */
  readonly duties?: Pick<Duties, 'node' | 'isCoordinator'>;
};

type VolumeJob = JobControl &
  Pick<ScrubScope, 'deep'> & {
    readonly after?: BlockAddress | undefined;
    readonly isRetry?: boolean;
    /** Called when a copy is verified or queued for repair. */
    readonly onCopy?: (address: BlockAddress) => Promise<void>;
    /** Returns how long each of the remaining copies may take. */
    readonly budgetMs?: () => number;
  };

/**
 * Whether a bad copy that a read has found is a reason to scrub early. In a site, a missing copy is not: its node may
 * have been down, or the write may still be on its way there.
 */
export function suggestsDamage(error: CopysetError, { node }: Pick<Duties, 'node'>): boolean {
  return error.code !== 'block.missing' || node === undefined;
}

/**
 * Verifies the volumes, compares their partitions with the layout, and removes their extra copies. The comparison that
 * it returns is not done if a holder was silent.
 */
export async function scrub(storage: Storage, pace: PaceRule, job: JobControl & ScrubScope): Promise<Comparison> {
  const { only, duties } = job;
  const wanted = storage.registry
    .holding()
    .filter(({ entry }) => only === undefined || entry.id === only)
    .filter(({ isOnOtherNode }) => duties === undefined || !isOnOtherNode);
  for (const { entry, isOffline } of wanted) if (isOffline) job.find(unverified(entry.id, 'it does not respond'));
  const targets = wanted.flatMap(({ volume, isOffline }) => (volume === undefined || isOffline ? [] : volume));
  const usages = await Promise.all(targets.map((volume) => usageOf(storage, volume, job)));
  job.expect(usages.reduce((sum, { liveBytes }) => sum + liveBytes, 0));
  let isVerified = targets.length === wanted.length;
  await allDone(
    targets.map(async (volume) => {
      if (await verifyVolume(storage, volume, pace, job)) await recordScrub(storage, volume.id, job);
      else isVerified = false;
    }),
  );
  const comparison = await finishScrub(storage, job);
  if (isVerified && !comparison.isDone)
    job.find({ where: 'some partitions', problem: 'could not be compared completely: a volume does not respond' });
  return comparison;
}

/** Returns false if the volume has stopped answering. Each copy is followed by a pause in proportion to its time. */
export async function verifyVolume(storage: Storage, volume: Volume, pace: PaceRule, job: VolumeJob): Promise<boolean> {
  const { clock } = storage.repair;
  const pacer = new Pacer(pace);
  let workedSinceMs = clock.monotonicMs();
  const onCopy = async ({ address, storedBytes }: BlockStat) => {
    job.advance(storedBytes);
    await job.onCopy?.(address);
    const situation = { areBusy: usersAreServed(storage), budgetMs: job.budgetMs?.() };
    const restMs = pacer.restAfter(clock.monotonicMs() - workedSinceMs, situation);
    if (restMs >= 1) await clock.sleep(restMs, job);
    workedSinceMs = clock.monotonicMs();
  };
  const fullCheck = job.deep === true ? 'all' : (storage.registry.get(volume.id)?.entry.scrubs ?? 0);
  const options = { signal: job.signal, after: job.after, isRetry: job.isRetry, fullCheck } as const;
  const { findings, cutShort } = await scrubVolume(storage.repair, volume, onCopy, options);
  for (const finding of findings) job.find(toFinding(finding));
  if (cutShort !== undefined) job.find(unverified(volume.id, cutShort));
  return cutShort === undefined;
}

/** The steps that follow the reading of the volumes. */
export async function finishScrub(storage: Storage, job: JobControl & ScrubScope): Promise<Comparison> {
  const { only, duties } = job;
  const comparison = await compareOwnShare(storage, job);
  for (const volume of ownVolumes(storage, job)) await removeExtraCopies(storage.repair, volume, job);
  if (only === undefined && duties?.isCoordinator() !== false) await searchCatalog(storage, job);
  return comparison;
}

/** Includes retired volumes, because they may still have extra copies. */
function ownVolumes({ registry }: Storage, { only, duties }: ScrubScope): Volume[] {
  return registry
    .answering()
    .filter(({ id }) => only === undefined || id === only)
    .filter(({ id }) => duties === undefined || registry.get(id)?.isOnOtherNode === false);
}

/** Further missing copies are repaired without a finding, and even if they are garbage. */
const maxMissingInMemory = 50_000;

async function compareOwnShare(storage: Storage, job: JobControl & ScrubScope): Promise<Comparison> {
  const { only, duties } = job;
  const includes: ComparisonScope['includes'] = (layout, partition) => {
    if (only !== undefined) return holdersOfPartition(layout, partition).includes(only);
    return duties === undefined || isOwnPartition(storage, partition);
  };
  const comparison = new Comparison(storage.repair, {
    includes,
    sources: ownVolumes(storage, job).map(({ id }) => id),
  });
  // All nodes run scheduled scrubs, so they must not read the catalog only to leave garbage out of their findings.
  if (duties?.node !== undefined) await continueComparison(storage, comparison, job);
  else {
    const missing: RepairEntry[] = [];
    await comparison.run(async (batch) => {
      if (missing.length < maxMissingInMemory) missing.push(...batch);
      else await enqueueRepairs(storage.repair.kv, batch, storage.repair.clock.wallMs(), job);
    }, job);
    await repairMissing(storage, missing, job);
  }
  return comparison;
}

/**
 * Whether the partition's first volume is on this node. Volumes of other nodes count only if they are available. One
 * class decides for all, because a volume lists a partition's blocks of all classes together.
 */
function isOwnPartition({ registry, layouts }: Storage, partition: number): boolean {
  const layout = layouts.known(Math.max(...replicaClasses));
  const copyset = layout === undefined ? [] : copysetOfPartition(layout, partition);
  // In a small site all partitions have the same copyset, so its order is rotated.
  const start = partition % copyset.length;
  const isOwn = (id: VolumeId) => registry.get(id)?.isOnOtherNode === false;
  const first = [...copyset.slice(start), ...copyset].find((id) => isOwn(id) || registry.isAvailable(id));
  return first === undefined || isOwn(first);
}

/** Compares the partitions that are left, and queues all missing copies. */
export function continueComparison({ repair }: Storage, comparison: Comparison, call: CallOptions): Promise<void> {
  return comparison.run((missing) => enqueueRepairs(repair.kv, missing, repair.clock.wallMs(), call), call);
}

/** With more copies than this, which is two billion blocks, each scrub looks for another share of the lost blocks. */
const maxCopiesPerSearch = 6e9;
const sharesOfSearch = 64;

/**
 * Queues the blocks in use that no volume has, except in partitions with a silent holder. A disk notices its own losses
 * (volume-positions.ts), so a scheduled scrub searches only the partitions that are entirely in storage engines.
 */
async function searchCatalog(storage: Storage, job: JobControl & ScrubScope): Promise<void> {
  const { registry } = storage;
  const isScheduled = job.duties !== undefined;
  const isInEngines = (ids: Copyset) => ids.every((id) => isUrl(registry.get(id)?.entry.path ?? ''));
  if (isScheduled) {
    const used = await classesInUse(storage, job);
    const layouts = (await storage.layouts.loadAll(job)).filter(({ classId }) => used.has(classId));
    if (!layouts.some(({ copysets }) => copysets.some(isInEngines))) return;
  }
  const usages = await Promise.all(registry.answering().map((volume) => usageOf(storage, volume, job)));
  const shares = usages.reduce((sum, { blocks }) => sum + blocks, 0) > maxCopiesPerSearch ? sharesOfSearch : 1;
  const dueShare = Math.max(0, ...registry.holding().map(({ entry }) => entry.scrubs ?? 0)) % shares;
  const includes: ComparisonScope['includes'] = (layout, partition) =>
    partition % shares === dueShare &&
    (!isScheduled || isInEngines(copysetOfPartition(layout, partition))) &&
    !holdersOfPartition(layout, partition).some((id) => registry.isSilent(id));
  const position = isScheduled
    ? new SearchPosition(storage.repair, { job: 'scrub-search', facts: [dueShare] })
    : undefined;
  await enqueueLost(storage, { signal: job.signal, includes, position });
}

/**
 * Reports and repairs missing copies of blocks that objects or parts refer to. Other blocks are garbage, for example
 * from an upload that a crash interrupted. While writes are running, unreferenced blocks are repaired too, because one
 * of the writes may need them.
 */
async function repairMissing(storage: Storage, missing: readonly RepairEntry[], job: JobControl): Promise<void> {
  if (missing.length === 0) return;
  // Check for running writes before reading the records, so that a write that commits in between is not missed.
  // The writes of other nodes are not known here, so in a site there may always be some.
  const areWritesRunning =
    storage.registry.nodeOf !== undefined || storage.context.writes.snapshot().running() !== undefined;
  const referenced = await findReferenced(storage, missing, job);
  const { kv, clock } = storage.repair;
  await enqueueRepairs(kv, areWritesRunning ? missing : referenced, clock.wallMs(), job);
  for (const { name, volumes } of referenced)
    for (const volume of volumes) job.find(toFinding({ volume, name, problem: 'the copy is missing' }));
}

/**
 * Returns those of `blocks` that objects or parts refer to. Returns all of them if the catalog cannot be read
 * completely, for instance because a manifest is lost.
 */
async function findReferenced(
  storage: Storage,
  blocks: readonly RepairEntry[],
  options: CallOptions,
): Promise<readonly RepairEntry[]> {
  const names = new Set(blocks.map(({ name }) => name));
  const found = new Set<string>();
  const add = ({ name, classId }: BlockLocation) => {
    if (names.has(name)) found.add(`${classId} ${name}`);
  };
  try {
    await markRecords(storage.repair.kv, storage.context, { add }, options);
  } catch (error) {
    throwIfBug(error);
    return blocks;
  }
  return blocks.filter(({ name, classId }) => found.has(`${classId} ${name}`));
}

/**
 * Records when the volume was scrubbed, for the schedule and the metrics. If the volume's entry changes concurrently,
 * the time is recorded only in memory.
 */
export async function recordScrub(
  { registry, repair: { kv, clock } }: Storage,
  id: VolumeId,
  job: JobControl,
): Promise<void> {
  const scrubbedAtMs = Math.floor(clock.wallMs());
  const registered = registry.get(id);
  const scrubs = (registered?.entry.scrubs ?? 0) + 1;
  if (registered !== undefined) registered.entry = { ...registered.entry, scrubbedAtMs, scrubs };
  const stored = await readRecord(kv, volumeCodec, volumeKey(id), job);
  if (stored === undefined) return;
  const value = volumeCodec.encode({ ...stored.record, scrubbedAtMs, scrubs });
  await kv.commit({ expect: [unchanged(stored)], put: [{ key: stored.key, value }] }, job);
}

/** Returns how much a volume has, or nothing after an error. The numbers are used only as estimates. */
export async function usageOf(
  storage: Storage,
  volume: Volume,
  job: JobControl,
): Promise<Pick<VolumeUsage, 'liveBytes' | 'blocks'>> {
  const asked = withVolumeTimeout(storage.repair.clock, job, (call) => volume.usage(call));
  return asked.catch(() => ({ liveBytes: 0, blocks: 0 }));
}

function unverified(volume: VolumeId, why: string): Finding {
  return { where: `volume ${volume}`, problem: `could not be verified completely: ${why}` };
}

function toFinding({ volume, name, problem }: ScrubFinding): Finding {
  return { where: `volume ${volume}, block ${name}`, problem };
}
