/**
 * One run of the server, from its start until it is killed. It uses the real modules, connected like in
 * server/start.ts, with the disks, the database and the clock of the simulated machine.
 */

import { isCopysetError } from '../../src/base/errors.ts';
import { Jobs, type JobWork } from '../../src/base/jobs/jobs.ts';
import { type BackgroundJob, JobRunner } from '../../src/base/jobs/runner.ts';
import { BlockMemory } from '../../src/base/memory/block-memory.ts';
import { createLog, type Log } from '../../src/base/observe/log.ts';
import { MetricRegistry } from '../../src/base/observe/metrics/registry.ts';
import { type Random, seededRandom } from '../../src/base/random.ts';
import type { BlockAddress } from '../../src/contracts/storage/block-address.ts';
import type { VolumeId } from '../../src/contracts/storage/ids.ts';
import { MemoryCache } from '../../src/store/cache/memory-cache.ts';
import { continueStamps } from '../../src/store/catalog/stamps.ts';
import { limitDisk } from '../../src/store/disk/calls.ts';
import { withKvFaults, withStagingKvFaults } from '../../src/store/kv/faults/faulty-kv.ts';
import type { JournalPlace } from '../../src/store/kv/journal/files.ts';
import { type JournaledKv, openJournaledKv } from '../../src/store/kv/journal/journaled-kv.ts';
import { MemoryKv } from '../../src/store/kv/memory/memory-kv.ts';
import { maintainJournals } from '../../src/store/maintenance/journal-monitor.ts';
import { JournalScrubber } from '../../src/store/maintenance/journal-scrubber.ts';
import { repairAll, repairRound } from '../../src/store/maintenance/repair.ts';
import { scrub } from '../../src/store/maintenance/scrubber.ts';
import { VolumeMonitor } from '../../src/store/maintenance/volume-monitor.ts';
import type { CollectionReport } from '../../src/store/object/collect/collector.ts';
import { defaultObjectLimits } from '../../src/store/object/context.ts';
import { createObjectStore } from '../../src/store/object/object-store.ts';
import type { ObjectStore } from '../../src/store/object/store.ts';
import { changeVolumes, registerVolume, setVolumeState } from '../../src/store/replica/change-volumes.ts';
import { entryOf, loadRegistry } from '../../src/store/startup/prepare-store.ts';
import { assembleStorage, enqueueBadCopy, type Storage } from '../../src/store/startup/storage.ts';
import { openFileVolume, readVolumeIdentity } from '../../src/store/volume/file/open-file-volume.ts';
import type { Volume } from '../../src/store/volume/volume.ts';
import type { SimClock } from '../support/sim-clock.ts';
import type { Machine } from './machine/machine.ts';
import type { Slot } from './machine/slot.ts';

/** Small values, so that hours of operation need only minutes of simulation. */
const limits = {
  ...defaultObjectLimits,
  requestDeadlineMs: 4_000,
  minPartBytes: 0,
  maxInlineBlocks: 3,
  minBlockBytes: 1,
};
export const graceMs = 2 * limits.requestDeadlineMs;
const journalCount = 3;
const operatorAttempts = 10;
const rule = { goneGraceMs: 4_000, silentGraceMs: 20_000 };
const pauses = { monitorMs: 1_000, repairMs: 1_500, journalsMs: 2_000 };
const journalScrubMs = 30_000;
const atOnce = { restWhenBusy: 0, restWhenIdle: 0, maxRestMs: 0 };
const volumeLimits = {
  segmentBytes: 96 * 1024,
  minGarbageBytes: 32 * 1024,
  batchBytes: 16 * 1024,
  checkpointBytes: 32 * 1024,
};
const journalLimits = {
  syncTimeoutMs: 2_000,
  copyTimeoutMs: 20_000,
  rotateBytes: 64 * 1024,
  snapshotBytes: 128 * 1024,
  reserveBytes: 4 * 1024,
};

export type LifeOptions = {
  readonly machine: Machine;
  /** The clock of this process. */
  readonly clock: SimClock;
  readonly cached: boolean;
  readonly trace?: ((line: string) => void) | undefined;
};

type CollectOptions = { readonly spaceIsNeeded?: boolean; readonly onReport?: (report: CollectionReport) => void };

type Ground = {
  readonly machine: Machine;
  readonly clock: SimClock;
  readonly random: Random;
  readonly log: Log;
  readonly kv: JournaledKv;
  readonly jobs: Jobs;
  readonly storage: Storage;
};

export class Life {
  readonly storage: Storage;
  readonly store: ObjectStore;
  /** Reads without the cache, directly from the volumes. */
  readonly uncached: ObjectStore;
  readonly kv: JournaledKv;
  readonly #ground: Ground;
  readonly #monitor: VolumeMonitor;
  readonly #journalScrubber: JournalScrubber;
  readonly #open = new Map<VolumeId, Volume>();
  readonly #closing = new Map<VolumeId, Promise<void>>();
  readonly #ended = Promise.withResolvers<never>();
  #purge = Promise.withResolvers<void>();
  #repairing: BackgroundJob | undefined;

  /** Rejects if the server cannot start now. */
  static async start({ machine, clock, cached, trace }: LifeOptions): Promise<Life> {
    const random = seededRandom(machine.random.integer(2 ** 32));
    const log = createLog({ level: trace === undefined ? 'error' : 'debug', clock, write: trace ?? (() => undefined) });
    const kv = await openCatalog(machine, clock, random);
    let life: Life | undefined;
    const storage = assembleStorage({
      kv: withKvFaults(kv, { schedule: machine.catalogTroubles, clock }),
      clock,
      stamps: await continueStamps(kv, clock),
      random,
      cache: new MemoryCache({ capacityBytes: cached ? 6 * 1024 : 0 }),
      memoryBytes: 256 * 1024,
      bucketDefaults: { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false },
      verifiedForMs: 60_000,
      blockMemory: new BlockMemory({ budgetBytes: 0, poisons: true }),
      limits,
      onBadCopy: (id, address) => life?.oweCopy(id, address),
      onFailure: () => undefined,
    });
    life = new Life({ machine, clock, random, log, kv, storage, jobs: new Jobs(clock) });
    await life.#loadVolumes();
    life.#startBackgroundJobs();
    return life;
  }

  private constructor(ground: Ground) {
    this.#ground = ground;
    const { storage, kv, log } = ground;
    this.storage = storage;
    this.kv = kv;
    this.store = createObjectStore(storage.context);
    this.uncached = createObjectStore({ ...storage.context, cache: new MemoryCache({ capacityBytes: 0 }) });
    this.#monitor = new VolumeMonitor({
      storage,
      log,
      rule,
      onLayoutChange: () => this.#repairing?.wake(),
      onLost: (id) => this.#release(id),
    });
    this.#journalScrubber = new JournalScrubber({
      catalog: { kv, journals: () => kv.journalStatus().places, scrubJournals: (options) => kv.scrubJournals(options) },
      jobs: ground.jobs,
      clock: ground.clock,
      log,
      metrics: new MetricRegistry(),
      periodMs: journalScrubMs,
    });
    this.#ended.promise.catch(() => undefined);
  }

  /** Kills the process: its sleepers never wake up, and callers that wait for it get the reason. */
  kill(reason: Error): void {
    this.#ground.clock.stop();
    this.#ended.reject(reason);
  }

  /** Resolves when a copy is deleted. */
  nextPurge(): Promise<void> {
    return this.#purge.promise;
  }

  /** Settles like `work`, or rejects if the process is killed first. */
  async during<T>(work: Promise<T>): Promise<T> {
    work.catch(() => undefined); // errors of a dead process do not matter
    return Promise.race([work, this.#ended.promise]);
  }

  oweCopy(id: VolumeId, address: BlockAddress): void {
    enqueueBadCopy(this.storage, id, address).then(
      (isNew) => isNew && this.#repairing?.wake(),
      () => undefined, // the next read or scrub finds it again
    );
  }

  /** Runs a collection, or waits for the running one; in that case `onReport` is not called. */
  collect({ spaceIsNeeded = false, onReport = () => undefined }: CollectOptions = {}): Promise<void> {
    return this.#job('collect', async (job) => {
      onReport(await this.storage.collector.collect({ signal: job.signal, isSpaceNeeded: () => spaceIsNeeded }));
    });
  }

  /** Like `copyset scrub`, including the journals. */
  scrub(): Promise<void> {
    return this.#job('scrub', async (job) => {
      await this.#journalScrubber.scrub(job);
      await scrub(this.storage, atOnce, job);
    });
  }

  heal(): Promise<void> {
    return this.#job('repair', async (job) => {
      await repairAll(this.storage, job);
    });
  }

  /** Like `copyset volume add`, for a new volume or one that returns. */
  async addVolume(slot: Slot): Promise<void> {
    const volume = await this.#openVolume(slot);
    if (volume === undefined) return;
    const { clock } = this.#ground;
    const entry = entryOf(slot, clock, { domain: slot.device });
    await this.#repeated(() => registerVolume(this.storage.repair, { entry, volume }));
    await this.#refreshLayouts();
  }

  /** Whether `copyset status` says that the store waits for the volume, because it may have last copies. */
  isAwaited(id: VolumeId): boolean {
    return this.storage.registry.isSilent(id) && this.#monitor.outageOf(id)?.hasLastCopies === true;
  }

  /**
   * Like `copyset volume drain` and `retire`, without waiting for the end. `retire` marks an awaited volume as lost.
   */
  async leaveVolume(id: VolumeId, state: 'draining' | 'retired' | 'lost'): Promise<void> {
    const registered = this.storage.registry.get(id);
    if (registered === undefined) return;
    await this.#repeated(() =>
      setVolumeState(this.storage.repair.kv, id, { state, reason: 'requested by an operator' }),
    );
    registered.entry = { ...registered.entry, state };
    await this.#refreshLayouts();
    if (state === 'lost') await this.#monitor.releaseIfSilent(registered, new AbortController().signal);
  }

  /** Repeats a command until it succeeds, like an operator would; a failed one may be partly done. */
  async #repeated(work: () => Promise<unknown>): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await work();
        return;
      } catch (error) {
        if (attempt === operatorAttempts || !isCopysetError(error)) throw error;
      }
      await this.#ground.clock.sleep(1_000);
    }
  }

  async #refreshLayouts(): Promise<void> {
    for (const { classId } of this.storage.layouts.allCached()) await this.storage.layouts.refresh(classId);
    this.#repairing?.wake();
  }

  #job(kind: 'collect' | 'scrub' | 'repair', work: JobWork): Promise<void> {
    const { jobs } = this.#ground;
    return jobs.finished(jobs.start({ kind, unit: 'blocks' }, work));
  }

  async #loadVolumes(): Promise<void> {
    const { machine, clock, kv, storage } = this.#ground;
    if ((await kv.status()).revision === 0) {
      const entries = machine.slots.map((slot) => entryOf(slot, clock, { domain: slot.device }));
      await changeVolumes(kv, () => entries);
    }
    await loadRegistry(storage, { open: (known) => this.#openVolume(slotOf(machine, known.id)) });
  }

  #startBackgroundJobs(): void {
    const { machine, clock, kv, storage, log, jobs } = this.#ground;
    const runner = new JobRunner({ clock, log });
    const background = (name: string, pauseMs: number, round: (signal: AbortSignal) => Promise<unknown>) =>
      runner.every(name, { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true }, ({ signal }) =>
        round(signal),
      );
    background('volume monitor', pauses.monitorMs, async (signal) => {
      await this.#reopenVolumes();
      await this.#monitor.round(signal);
    });
    this.#repairing = background('repair', pauses.repairMs, (signal) => repairRound(storage, jobs, signal));
    const catalog = {
      hasJournals: true,
      journalVolumes: () => kv.journalStatus().members,
      moveJournals: (volumes: readonly { readonly id: VolumeId }[]) =>
        kv.changeJournals(volumes.map(({ id }) => placeOf(slotOf(machine, id), clock))),
    };
    background('journal monitor', pauses.journalsMs, (signal) => maintainJournals({ storage, catalog, log }, signal));
    background('journal scrubber', pauses.journalsMs, (signal) => this.#journalScrubber.round(signal));
  }

  /** Like maintenance/adopt.ts. */
  async #reopenVolumes(): Promise<void> {
    const { machine, clock, storage } = this.#ground;
    for (const registered of storage.registry.worthOpening()) {
      const { entry, volume } = registered;
      const slot = slotOf(machine, entry.id);
      if (volume !== undefined && this.#monitor.healthOf(entry.id).state !== 'gone') continue;
      if (!(await isThere(slot, clock))) continue;
      if (volume !== undefined) await this.#release(entry.id);
      registered.volume = await this.#openVolume(slot);
    }
  }

  async #openVolume(slot: Slot): Promise<Volume | undefined> {
    const known = this.#open.get(slot.id);
    if (known !== undefined) return known;
    const { machine, clock, log } = this.#ground;
    const { id, path } = slot;
    await Promise.allSettled([this.#closing.get(id)]); // like StoreDirectory
    try {
      const volume = await openFileVolume({
        disk: slot.blocks.mount(clock),
        storeId: machine.storeId,
        volumeId: id,
        clock,
        limits: volumeLimits,
        onProblem: (error) => log.warn('Background work of a volume failed.', { volume: id, error }),
      });
      const remove = volume.delete.bind(volume);
      volume.delete = async (...asked) => {
        const isDeleted = await remove(...asked);
        this.#purge.resolve();
        this.#purge = Promise.withResolvers<void>();
        return isDeleted;
      };
      this.#open.set(id, volume);
      return volume;
    } catch (error) {
      if (isCopysetError(error, 'volume.locked', 'format.unknown_version', 'bug')) throw error;
      log.warn('Volume cannot be opened.', { volume: id, path, error });
      return undefined;
    }
  }

  async #release(id: VolumeId): Promise<void> {
    const volume = this.#open.get(id);
    this.#open.delete(id);
    if (volume === undefined) return;
    const closing = volume.close().finally(() => this.#closing.delete(id));
    this.#closing.set(id, closing);
    await closing;
  }
}

async function openCatalog(machine: Machine, clock: SimClock, random: Random): Promise<JournaledKv> {
  const inner = new MemoryKv({ random, file: machine.database });
  const isFirst = !machine.isInitialised;
  const carriers = isFirst ? machine.slots.slice(0, journalCount) : machine.slots;
  const kv = await openJournaledKv({
    inner: withStagingKvFaults(inner, { schedule: machine.databaseTroubles, clock }),
    journals: carriers.map((slot) => placeOf(slot, clock)),
    storeId: machine.storeId,
    clock,
    random,
    limits: journalLimits,
    waitFor: () => clock.sleep(1_000),
  });
  machine.isInitialised = true;
  return kv;
}

function placeOf({ id, journal, device }: Slot, clock: SimClock): JournalPlace {
  return { id, disk: limitDisk(journal.mount(clock), { maxInFlight: 3, maxWaiters: 4096 }), domain: device };
}

async function isThere(slot: Slot, clock: SimClock): Promise<boolean> {
  try {
    return (await readVolumeIdentity(slot.blocks.mount(clock))).volumeId === slot.id;
  } catch (error) {
    if (isCopysetError(error, 'volume.gone', 'disk.not_found', 'disk.io', 'format.damaged')) return false;
    throw error;
  }
}

function slotOf(machine: Machine, id: VolumeId): Slot {
  const slot = machine.slots.find((one) => one.id === id);
  if (slot === undefined) throw new Error(`the machine has no volume ${id}`);
  return slot;
}
