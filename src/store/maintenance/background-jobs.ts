/** Starts and stops all background jobs of a store. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { BackgroundJob, JobRunner } from '../../base/jobs/runner.ts';
import { trimPauseMs } from '../../base/memory/block-memory.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import { dayMs, hourMs } from '../../base/units.ts';
import type { VolumeSpec } from '../../contracts/options/initial-volumes.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { AbandonedCursors } from '../catalog/positions.ts';
import { LockExpiry } from '../object/app-locks.ts';
import type { OpenVolume } from '../replica/change-volumes.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import type { StoreDirectory } from '../startup/directory/store-directory.ts';
import type { Notices } from '../startup/notices.ts';
import { enqueueBadCopy, type Storage } from '../startup/storage.ts';
import { type AdoptedVolume, adoptVolume, removeVolume, reopenVolumes } from './adopt.ts';
import { CatalogScrubber } from './catalog-scrubber.ts';
import { Collection } from './collection.ts';
import type { Duties } from './duties.ts';
import { FormerHolders, freeSpaceRound, type Listings } from './free-space.ts';
import { maintainJournals } from './journal-monitor.ts';
import { JournalScrubber } from './journal-scrubber.ts';
import { LogTrimmer } from './log-trimmer.ts';
import { startMovers } from './move-buckets.ts';
import { removeOrphanRecords } from './orphan-records.ts';
import { PendingQuotas } from './pending-quotas.ts';
import { type RepairShare, repairRound } from './repair.ts';
import { ScrubSchedule } from './scrub-schedule.ts';
import { suggestsDamage } from './scrubber.ts';
import { SharedDisks } from './shared-disks.ts';
import { TakeBack } from './take-back.ts';
import { VolumeMonitor } from './volume-monitor.ts';
import { recordLast, VolumePositions } from './volume-positions.ts';

export type BackgroundOptions = {
  readonly storage: Storage;
  readonly jobs: Jobs;
  readonly catalog: OpenCatalog;
  readonly directory: StoreDirectory;
  readonly notices: Notices;
  readonly log: Log;
  readonly runner: JobRunner;
  readonly metrics: Metrics;
  readonly scrubPeriodMs: number;
  readonly collectPeriodMs: number;
  /** Lets tests collect garbage in at least this many slices, however few blocks there are. */
  readonly minSlices?: number | undefined;
  readonly lostAfterMs: number;
  /** The most bytes per second that repair writes to one volume. By default, there is no limit. */
  readonly repairRate?: number | undefined;
  readonly duties: Duties;
  /** The volumes that the configuration lists. */
  readonly places: readonly VolumeSpec[];
};

export type BackgroundJobs = {
  readonly volumeMonitor: VolumeMonitor;
  readonly collection: Collection;
  readonly catalogScrubber: CatalogScrubber;
  readonly positions: VolumePositions;
  readonly adopt: (volume: AdoptedVolume, options: CallOptions) => Promise<OpenVolume>;
  /** Schedules a comparison of the partitions of these volumes. Call this after adding a volume that has blocks. */
  readonly compareVolumes: VolumePositions['compare'];
  readonly remove: (volume: RegisteredVolume, options: CallOptions) => Promise<void>;
  wakeRepair(): void;
  /** Checks the volumes now, and opens those that this process should have open. */
  readonly checkVolumes: () => void;
  /** Scrubs the journals now, at full speed. */
  scrubJournals(job: JobControl): Promise<void>;
  /** Gives the catalog the journals that it should have, as far as there are disks for them. */
  readonly maintainJournals: (call: CallOptions) => Promise<void>;
  stop(): Promise<void>;
};

/**
 * The minimum time before an unresponsive volume counts as lost, even if `lostAfterMs` is shorter. A busy disk or a
 * restarting storage engine may not answer for a while.
 */
const minSilentGraceMs = 60_000;
const takeBackPauseMs = 2_000;
const monitorPauseMs = 1_000;
const repairPauseMs = 2_000;
const watchPauseMs = 10_000;
const journalPauseMs = 2_000;
/**
 * How often volume positions are recorded. After a crash, the next start checks the writes since the last recording.
 */
const positionPauseMs = 10_000;
const diskSpacePauseMs = 1_000;
/** How often to check whether a scrub is due. */
const scrubPauseMs = 1_000;
const freeSpacePauseMs = 5_000;
/** How often to check whether the silent holders of a scrub's partitions are back. */
const compareAgainMs = 10_000;

/** The pause after a failed scrub. By then, a volume may have returned or have space again. */
const retryMs = 60_000;

/** Data needs protection with an old catalog too. The volumes then refuse all deletes; see catalog-history.ts. */
const everywhere = { on: 'every-node', withOldCatalog: 'run' } as const;
const urgent = { ...everywhere, isUrgent: true };
/** These jobs may list whole volumes in one step. */
const listing = { ...everywhere, stalledAfterMs: dayMs };

export async function startBackgroundJobs(options: BackgroundOptions, call: CallOptions = {}): Promise<BackgroundJobs> {
  const { storage, jobs, catalog, directory, log, places, duties } = options;
  const runner = options.runner.group();
  const volumeMonitor = newVolumeMonitor(options, () => wakeRepair());
  const positions = new VolumePositions({ storage, catalog, jobs, log, duties, onMissing: () => wakeRepair() });
  await positions.opened(storage.registry.local(), call);
  const sharedDisks = await startSpreading(options, runner, call);
  const adopting = { storage, directory, positions, places, node: duties.node };
  const isInGrace = () => storage.registry.holding().some(({ isOffline }) => isOffline);
  const monitorRules = { ...urgent, pauseMs: monitorPauseMs, measuresTime: isInGrace };
  const monitoringVolumes = runner.every('volume monitor', monitorRules, ({ signal }) =>
    monitorVolumes({ ...options, volumeMonitor, positions }, signal),
  );
  const repairing = startRepairing(options, runner);
  const wakeRepair = () => repairing.wake();
  startCoordinatorJobs(options, runner);
  const collection = startReclaiming(options, runner);
  const scrubbing = startScrubbing(options, runner);
  const journalScrubber = startJournalScrubber(options, runner);
  const recording = runner.every('volume positions', { ...listing, pauseMs: positionPauseMs }, ({ signal }) =>
    positions.round(signal),
  );
  runner.every('check of late writes', { ...listing, pauseMs: positionPauseMs }, ({ signal }) =>
    positions.checkLateWrites(signal),
  );
  runner.every('memory trimmer', { ...everywhere, pauseMs: trimPauseMs }, async () =>
    storage.context.blockMemory.trim(),
  );
  runner.every('disk space check', { ...urgent, pauseMs: diskSpacePauseMs }, ({ signal }) =>
    catalog.checkSpace({ signal }),
  );
  const onReturn = () => {
    recording.wake();
    wakeRepair();
  };
  const takeBack = new TakeBack({ storage, directory, positions, duties, log, onReturn });
  runner.every('return of lost volumes', { ...listing, pauseMs: takeBackPauseMs, isUrgent: true }, ({ signal }) =>
    takeBack.round(signal),
  );
  const checkVolumes = () => monitoringVolumes.wake();
  const onFailure = (id: VolumeId) => {
    volumeMonitor.doubt(id);
    checkVolumes();
  };
  handleNotices(options, { onFailure, onDamage: () => scrubbing.soon(), onRepair: wakeRepair });
  return {
    volumeMonitor,
    collection,
    catalogScrubber: startCatalogScrubber(options, runner),
    positions,
    adopt: async (volume, call) => sharedDisks.place(await adoptVolume(adopting, volume, call), call),
    compareVolumes: async (volumes, call) => {
      await positions.compare(volumes, call);
      recording.wake();
    },
    remove: (volume, call) => removeVolume({ storage, directory, positions, catalog }, volume, call),
    wakeRepair,
    checkVolumes,
    scrubJournals: (job) => journalScrubber.scrub(job),
    maintainJournals: ({ signal }) => maintainJournals({ storage, catalog, log }, signal),
    stop: async () => {
      await runner.stop();
      await recordLast(positions, log);
    },
  };
}

function startRepairing(options: BackgroundOptions, runner: JobRunner): BackgroundJob {
  const { storage, jobs, duties } = options;
  const { queue } = storage.repair;
  runner.every('summary of repairs', { ...everywhere, pauseMs: () => queue.pauseMs }, (call) => queue.round(call));
  // The round of the repair may move partitions for days, and would report a failure of the queue only then.
  let queueFailure: CopysetError | undefined;
  runner.every('repair queue', { ...everywhere, pauseMs: watchPauseMs }, async () => {
    if (queueFailure !== undefined) throw queueFailure;
  });
  const share: RepairShare = {
    isOwn: (id) => duties.fills(id),
    bytesPerSecond: options.repairRate,
    onQueuePass: (failure) => {
      queueFailure = failure;
    },
  };
  return runner.every(
    'repair',
    { ...urgent, pauseMs: repairPauseMs, stalledAfterMs: hourMs, advancedAtMs: () => jobs.advancedAtMs('repair') },
    ({ signal }) => repairRound(storage, jobs, signal, share),
  );
}

/** Starts the jobs that keep failure domains and journals in line with the disks. */
async function startSpreading(options: BackgroundOptions, runner: JobRunner, call: CallOptions): Promise<SharedDisks> {
  const sharedDisks = new SharedDisks(options.storage, options.directory.path);
  // The first write needs the right domains. If the catalog is read-only, the job reports that and tries again.
  await sharedDisks.round(call).catch(throwIfBug);
  const rules = { ...urgent, pauseMs: journalPauseMs, stalledAfterMs: hourMs };
  runner.every('search for shared disks', rules, ({ signal }) => sharedDisks.round({ signal }));
  runner.every('journal monitor', rules, ({ signal }) => maintainJournals(options, signal));
  return sharedDisks;
}

async function monitorVolumes(
  deps: BackgroundOptions & Pick<BackgroundJobs, 'volumeMonitor' | 'positions'>,
  signal: AbortSignal,
): Promise<void> {
  const { storage, directory, duties, volumeMonitor, positions } = deps;
  const isGone = (id: VolumeId) => volumeMonitor.healthOf(id).state === 'gone';
  const outcomes = await Promise.allSettled([
    reopenVolumes({ storage, directory, positions, duties, clock: storage.repair.clock }, isGone),
    volumeMonitor.round(signal).then(() => duties.noteChecks?.()),
  ]);
  // A volume that was opened meanwhile must no longer count as gone, or the next round would close it again.
  const opened = storage.registry.holding().filter(({ entry, isOnOtherNode }) => !isOnOtherNode && isGone(entry.id));
  await Promise.all(opened.map((registered) => volumeMonitor.look(registered, signal)));
  for (const outcome of outcomes) if (outcome.status === 'rejected') throw toCopysetError(outcome.reason);
}

/** Starts garbage collection. Its passes and the compaction in the drivers run by themselves, so jobs watch them. */
function startReclaiming(options: BackgroundOptions, runner: JobRunner): Collection {
  const { storage, jobs } = options;
  const collection = new Collection(options);
  runner.every('collector', { ...urgent, pauseMs: collection.checkMs }, ({ signal }) => collection.round(signal));
  const watching = { ...listing, pauseMs: watchPauseMs };
  const advancedAtMs = () => jobs.advancedAtMs('collect');
  runner.every('pass of the collector', { ...watching, advancedAtMs }, (call) => collection.passEnded(call));
  runner.every(
    'removal of needless repairs',
    { on: 'coordinator', withOldCatalog: 'pause', pauseMs: repairPauseMs, stalledAfterMs: dayMs },
    async (call) => storage.collector.knownReferences?.dropRepairs(call),
  );
  runner.every('compaction of volumes', watching, async () => checkCompaction(storage));
  return collection;
}

function checkCompaction({ registry }: Storage): void {
  for (const volume of registry.local()) {
    const cause = volume.compactionFailure?.();
    // A volume that is offline or full has an issue of its own.
    if (cause === undefined || cause.code === 'disk.full' || !registry.isAvailable(volume.id)) continue;
    const problem = `volume ${volume.id} cannot free the space of deleted blocks: ${cause.message}`;
    throw new CopysetError(cause.code, problem, { cause });
  }
}

/** Starts the jobs that a site needs only once. */
function startCoordinatorJobs(options: BackgroundOptions, runner: JobRunner): void {
  const { storage, jobs, catalog, duties } = options;
  const expiring = { on: 'coordinator', withOldCatalog: 'run' } as const;
  startMovers(storage, jobs, runner);
  const locks = new LockExpiry(storage.context.kv, storage.repair.clock, storage.context.buckets);
  const lockRules = { ...expiring, pauseMs: LockExpiry.pauseMs, isUrgent: true, measuresTime: true };
  runner.every('expiry of locks', lockRules, ({ signal }) => locks.round({ signal }));
  const cursors = new AbandonedCursors(catalog.kv, storage.repair.clock);
  runner.every('expiry of cursors', { ...expiring, pauseMs: AbandonedCursors.pauseMs }, ({ signal }) =>
    cursors.round({ signal }),
  );
  runner.every('removal of orphan records', { ...expiring, pauseMs: hourMs, firstPauseMs: retryMs }, (call) =>
    removeOrphanRecords(catalog.kv, call),
  );
  const quotas = new PendingQuotas(storage.context, jobs);
  runner.every(
    'count for quotas',
    { ...expiring, pauseMs: PendingQuotas.pauseMs, advancedAtMs: () => jobs.advancedAtMs('quota-count') },
    (call) => quotas.round(call),
  );
  const { catalogShares } = storage;
  if (catalogShares !== undefined)
    runner.every('count of catalog shares', { ...listing, pauseMs: diskSpacePauseMs }, ({ signal }) =>
      catalogShares.round(storage.context.kv, { signal }),
    );
  const trimmer = new LogTrimmer({ catalog, clock: storage.repair.clock, duties });
  runner.every('log trimmer', { ...expiring, pauseMs: LogTrimmer.pauseMs, stalledAfterMs: hourMs }, ({ signal }) =>
    trimmer.round(signal),
  );
}

function startCatalogScrubber(options: BackgroundOptions, runner: JobRunner): CatalogScrubber {
  const scrubber = new CatalogScrubber({ ...options, clock: options.storage.repair.clock });
  const advancedAtMs = () => options.jobs.advancedAtMs('catalog-verify');
  runner.every('catalog scrubber', { ...listing, pauseMs: scrubPauseMs, advancedAtMs }, (call) => scrubber.round(call));
  return scrubber;
}

function startJournalScrubber(options: BackgroundOptions, runner: JobRunner): JournalScrubber {
  const { storage, catalog, jobs, log, metrics, scrubPeriodMs: periodMs } = options;
  const scrubber = new JournalScrubber({ catalog, jobs, clock: storage.repair.clock, log, metrics, periodMs });
  const advancedAtMs = () => jobs.advancedAtMs('journal-scrub');
  const rules = { ...everywhere, pauseMs: scrubPauseMs, retryMs: Math.min(retryMs, periodMs), advancedAtMs };
  runner.every('journal scrubber', rules, ({ signal }) => scrubber.round(signal));
  return scrubber;
}

function newVolumeMonitor(
  { storage, log, lostAfterMs, duties, directory }: BackgroundOptions,
  onLayoutChange: () => void,
): VolumeMonitor {
  return new VolumeMonitor({
    storage,
    log,
    rule: { goneGraceMs: lostAfterMs, silentGraceMs: Math.max(lostAfterMs, minSilentGraceMs) },
    onLayoutChange,
    isOpening: (id) => directory.isOpening(id),
    isLoading: (id) => directory.isLoading(id),
    isElsewhere: (id) => !duties.judges(id),
    onLost: (id) => directory.release(id),
  });
}

type NoticeCallbacks = {
  readonly onFailure: (id: VolumeId) => void;
  readonly onDamage: () => void;
  readonly onRepair: () => void;
};

/** Reacts immediately to problems that reads and writes find. */
function handleNotices(
  { notices, storage, log, duties }: BackgroundOptions,
  { onFailure, onDamage, onRepair }: NoticeCallbacks,
): void {
  notices.handle({
    failedCall: ({ volume }) => {
      // While a node is down, most requests have a failed call. One check per second is enough then.
      const registered = storage.registry.get(volume);
      if (registered?.isOnOtherNode !== true || !registered.isOffline) onFailure(volume);
    },
    badCopy: ({ volume, address, error }) => {
      const problem = error.code === 'block.missing' ? 'Missing' : 'Corrupt';
      log.warn(`${problem} replica detected. Repair scheduled.`, { volume, block: address.name, error });
      if (suggestsDamage(error, duties)) onDamage();
      // Repair reports the damage that it cannot mend in every round, and must not wake itself that way.
      enqueueBadCopy(storage, volume, address).then(
        (isNew) => isNew && onRepair(),
        (failure: unknown) => log.warn('The repair of a replica could not be recorded.', { volume, error: failure }),
      );
    },
  });
}

/** Each node scrubs the volumes that it has open, and removes their extra copies after moves. */
function startScrubbing(options: BackgroundOptions, runner: JobRunner): ScrubSchedule {
  const { storage, jobs, scrubPeriodMs } = options;
  const schedule = new ScrubSchedule(options);
  runner.every('comparison of silent holders', { ...listing, pauseMs: compareAgainMs }, (call) =>
    schedule.compareSilentHolders(call),
  );
  const listings: Listings = new Map();
  const formerHolders = new FormerHolders(storage);
  runner.every('removal of extra copies', { ...listing, pauseMs: freeSpacePauseMs }, ({ signal }) =>
    formerHolders.round(signal),
  );
  runner.every('removal of moved copies', { ...listing, pauseMs: freeSpacePauseMs }, ({ signal }) =>
    freeSpaceRound(storage, listings, signal),
  );
  const advancedAtMs = () => jobs.advancedAtMs('scrub');
  // Every attempt lists the volumes, so the pause after a failure may grow to an hour.
  const pauseMs = () => (schedule.isUnfinished ? Math.min(hourMs, scrubPeriodMs) : scrubPauseMs);
  runner.every('scrubber', { ...listing, pauseMs, advancedAtMs }, (call) => schedule.round(call));
  runner.every('scrub of a volume', { ...everywhere, pauseMs: watchPauseMs }, async () => schedule.checkAttempts());
  return schedule;
}
