/** Starts and stops all background jobs of a store. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { VolumeSpec } from '../../base/config/initial-volumes.ts';
import { toCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';
import { BackgroundJob } from '../../base/jobs/background-job.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import { LockExpiry } from '../object/app-locks.ts';
import { AbandonedCursors } from '../object/collect/collector-cursors.ts';
import type { OpenVolume } from '../replica/change-volumes.ts';
import type { Comparison } from '../replica/compare-partitions.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import type { StoreDirectory } from '../startup/directory/store-directory.ts';
import type { Notices } from '../startup/notices.ts';
import { enqueueBadCopy, type Storage } from '../startup/storage.ts';
import { type AdoptedVolume, adoptVolume, removeVolume, reopenVolumes } from './adopt.ts';
import { Collection } from './collection.ts';
import { cutRound } from './cut-tensors.ts';
import type { Duties } from './duties.ts';
import { FormerHolders, freeSpaceRound } from './free-space.ts';
import { maintainJournals } from './journal-monitor.ts';
import { JournalScrubber } from './journal-scrubber.ts';
import { LogTrimmer } from './log-trimmer.ts';
import { moveRound } from './move-buckets.ts';
import { repairRound } from './repair.ts';
import { continueComparison, scrub, suggestsDamage } from './scrubber.ts';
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
const movePauseMs = 2_000;
const cutPauseMs = 2_000;
const journalPauseMs = 2_000;
/**
 * How often volume positions are recorded. After a crash, the next start checks the writes since the last recording.
 */
const positionPauseMs = 10_000;
const memoryPauseMs = 2_000;
const diskSpacePauseMs = 1_000;
/** How often to check whether a scrub is due. */
const scrubPauseMs = 1_000;
const freeSpacePauseMs = 5_000;
/** How often to check whether the silent holders of a scrub's partitions are back. */
const compareAgainMs = 10_000;
/**
 * A scheduled scrub uses a tenth of the time, or a third when there are no requests. A scrub that an operator started
 * does not pause.
 */
const scrubPace = { restWhenBusy: 9, restWhenIdle: 2, maxRestMs: 5_000 };
/** Corrupt copies often occur together, so the next scrub starts soon after one is found. */
const scrubAfterDamageMs = 5_000;

export async function startBackgroundJobs(options: BackgroundOptions, call: CallOptions = {}): Promise<BackgroundJobs> {
  const { storage, jobs, catalog, directory, log, places, duties } = options;
  const { clock } = storage.repair;
  const started: BackgroundJob[] = [];
  const startJob: StartJob = (name, pauseMs, round) => {
    const job = new BackgroundJob({ name, clock, log, pauseMs, round });
    started.push(job);
    return job;
  };
  const volumeMonitor = newVolumeMonitor(options, () => wakeRepair());
  const positions = new VolumePositions({ storage, catalog, log, duties, onMissing: () => wakeRepair() });
  await positions.opened(storage.registry.local(), call);
  const monitoringVolumes = startJob('volume monitor', monitorPauseMs, async (signal) => {
    const isGone = (id: VolumeId) => volumeMonitor.healthOf(id).state === 'gone';
    const outcomes = await Promise.allSettled([
      reopenVolumes({ storage, directory, positions, duties }, isGone),
      volumeMonitor.round(signal).then(() => duties.noteChecks?.()),
    ]);
    // A volume that was opened meanwhile must no longer count as gone, or the next round would close it again.
    const opened = storage.registry.holding().filter(({ entry, isOnOtherNode }) => !isOnOtherNode && isGone(entry.id));
    await Promise.all(opened.map((registered) => volumeMonitor.look(registered, signal)));
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw toCopysetError(outcome.reason);
  });
  const share = { isOwn: (id: VolumeId) => duties.fills(id), bytesPerSecond: options.repairRate };
  const repairing = startJob('repair', repairPauseMs, (signal) => repairRound(storage, jobs, signal, share));
  const wakeRepair = () => repairing.wake();
  startCoordinatorJobs(options, startJob);
  const collection = new Collection(options);
  startJob('collector', collection.checkMs, (signal) => collection.round(signal));
  startJob('journal monitor', journalPauseMs, (signal) => maintainJournals({ storage, catalog, log }, signal));
  const scrubbing = startScrubbing(options, startJob);
  const { metrics, scrubPeriodMs: periodMs } = options;
  const journalScrubber = new JournalScrubber({ catalog, jobs, clock, log, metrics, periodMs });
  startJob('journal scrubber', scrubPauseMs, (signal) => journalScrubber.round(signal));
  const recording = startJob('volume positions', positionPauseMs, (signal) => positions.round(signal));
  startJob('check of late writes', positionPauseMs, (signal) => positions.checkLateWrites(signal));
  startJob('memory trimmer', memoryPauseMs, async () => storage.context.readMemory.trim());
  startJob('disk space check', diskSpacePauseMs, (signal) => catalog.checkSpace({ signal }));
  const onReturn = () => {
    recording.wake();
    wakeRepair();
  };
  const takeBack = new TakeBack({ storage, directory, positions, duties, log, onReturn });
  startJob('return of lost volumes', takeBackPauseMs, (signal) => takeBack.round(signal));
  const checkVolumes = () => monitoringVolumes.wake();
  const onFailure = (id: VolumeId) => {
    volumeMonitor.doubt(id);
    checkVolumes();
  };
  handleNotices(options, { onFailure, onDamage: () => scrubbing.soon(), onRepair: wakeRepair });
  return {
    volumeMonitor,
    collection,
    positions,
    adopt: (volume, call) => adoptVolume({ storage, directory, positions, places, node: duties.node }, volume, call),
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
      await Promise.all(started.map((job) => job.stop()));
      await recordLast(positions, log);
    },
  };
}

/** Starts the jobs that a site needs only once. On the other nodes, their rounds do nothing. */
function startCoordinatorJobs(options: BackgroundOptions, startJob: StartJob): void {
  const { storage, jobs, catalog, duties } = options;
  const start: StartJob = (name, pauseMs, round) =>
    startJob(name, pauseMs, async (signal) => (duties.isCoordinator() ? round(signal) : undefined));
  start('object mover', movePauseMs, (signal) => moveRound(storage, jobs, signal));
  start('tensor cutter', cutPauseMs, (signal) => cutRound(options, signal));
  const locks = new LockExpiry(storage.context.kv, storage.repair.clock);
  start('expiry of locks', LockExpiry.pauseMs, (signal) => locks.round({ signal }));
  const cursors = new AbandonedCursors(catalog.kv, storage.repair.clock);
  start('expiry of cursors', AbandonedCursors.pauseMs, (signal) => cursors.round({ signal }));
  // The other nodes only note the revisions, in case they become the coordinator.
  const trimmer = new LogTrimmer({ catalog, clock: storage.repair.clock, duties });
  startJob('log trimmer', LogTrimmer.pauseMs, (signal) => trimmer.round(signal));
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
      enqueueBadCopy(storage, volume, address).then(onRepair, (failure: unknown) =>
        log.warn('The repair of a replica could not be recorded.', { volume, error: failure }),
      );
    },
  });
}

type StartJob = (name: string, pauseMs: number, round: (signal: AbortSignal) => Promise<void>) => BackgroundJob;

/**
 * Starts a scrub once per period, also across restarts, or soon after a corrupt copy was found. Each node scrubs the
 * volumes that it has open, and removes their extra copies after moves.
 */
function startScrubbing(options: BackgroundOptions, startJob: StartJob): { soon(): void } {
  const { storage, jobs, scrubPeriodMs, duties } = options;
  const { clock } = storage.repair;
  const nowMs = clock.wallMs();
  const own = storage.registry.holding().filter(({ isOnOtherNode }) => !isOnOtherNode);
  const scrubbedMs = own.map(({ entry }) => entry.scrubbedAtMs ?? entry.addedAtMs);
  let dueMs = clock.monotonicMs() + Math.max(0, Math.min(nowMs, ...scrubbedMs) + scrubPeriodMs - nowMs);
  let comparison: Comparison | undefined;
  const work = async (job: JobControl) => {
    comparison = await scrub(storage, scrubPace, { ...job, duties });
  };
  startJob('comparison of silent holders', compareAgainMs, async (signal) => {
    if (comparison?.isDone === false) await continueComparison(storage, comparison, { signal });
  });
  const formerHolders = new FormerHolders(storage);
  startJob('removal of extra copies', freeSpacePauseMs, (signal) => formerHolders.round(signal));
  startJob('removal of moved copies', freeSpacePauseMs, (signal) => freeSpaceRound(storage, signal));
  startJob('scrubber', scrubPauseMs, async (signal) => {
    if (clock.monotonicMs() < dueMs) return;
    dueMs = clock.monotonicMs() + scrubPeriodMs;
    await jobs.finished(jobs.start({ kind: 'scrub', unit: 'bytes', inBackground: true }, work), { signal });
  });
  return {
    soon: () => {
      dueMs = Math.min(dueMs, clock.monotonicMs() + scrubAfterDamageMs);
    },
  };
}
