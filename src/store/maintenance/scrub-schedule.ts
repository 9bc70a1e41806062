/**
 * Scrubs the volumes that this process has open, once per period or soon after a corrupt copy was found. Each volume's
 * position is in the catalog, so the scrub continues after a restart, after a failure, and on a volume's next owner.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { deadline, settlesWithin } from '../../base/clock.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import { type BlockAddress, decodeAddress, encodeAddress } from '../../contracts/storage/block-address.ts';
import { shareOfNamesBefore } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { JobPosition } from '../catalog/positions.ts';
import { type ScrubPosition, scrubPositionCodec } from '../catalog/records/check-positions.ts';
import type { Comparison } from '../replica/compare-partitions.ts';
import type { Storage } from '../startup/storage.ts';
import type { Volume } from '../volume/volume.ts';
import type { Duties } from './duties.ts';
import { continueComparison, finishScrub, recordScrub, usageOf, verifyVolume } from './scrubber.ts';

/** A scheduled scrub uses a tenth of the time, or a third when there are no requests, unless it would end too late. */
const pace = { restWhenBusy: 9, restWhenIdle: 2, maxRestMs: 5_000 };
/** A volume should be verified within this share of the period. The rest is for outages and for the comparison. */
const shareOfPeriod = 0.75;
/** Corrupt copies often occur together, so the next scrub starts soon after one is found. */
const afterDamageMs = 5_000;
const retryVolumeMs = 60_000;
const lastSaveMs = 1_000;

type ScheduleOptions = {
  readonly storage: Storage;
  readonly jobs: Jobs;
  readonly scrubPeriodMs: number;
  readonly duties: Pick<Duties, 'node' | 'isCoordinator'>;
};

type OwnVolume = {
  readonly id: VolumeId;
  readonly stored: JobPosition<ScrubPosition>;
  /** This is undefined between two scrubs. */
  position: ScrubPosition | undefined;
  retryAtMs: number;
  wasCutShort: boolean;
};

export class ScrubSchedule {
  readonly #options: ScheduleOptions;
  readonly #own = new Map<VolumeId, OwnVolume>();
  /** The volumes of the running round whose last attempt has failed, and that have not advanced since. */
  readonly #failures = new Map<VolumeId, CopysetError>();
  #dueMs: number;
  #isUnfinished = false;
  #comparison: Comparison | undefined;

  constructor(options: ScheduleOptions) {
    this.#options = options;
    this.#dueMs = options.storage.repair.clock.monotonicMs() + options.scrubPeriodMs;
  }

  /** Whether a scrub has begun, and the steps that follow the reading of the volumes have not ended. */
  get isUnfinished(): boolean {
    return this.#isUnfinished;
  }

  soon(): void {
    this.#dueMs = Math.min(this.#dueMs, this.#options.storage.repair.clock.monotonicMs() + afterDamageMs);
  }

  async compareSilentHolders(call: CallOptions): Promise<void> {
    if (this.#comparison?.isDone === false) await continueComparison(this.#options.storage, this.#comparison, call);
  }

  /** Throws if a volume keeps failing during a round, which would report that only after the other volumes. */
  checkAttempts(): void {
    for (const [id, cause] of this.#failures)
      throw new CopysetError(cause.code, `volume ${id} cannot be scrubbed: ${cause.message}`, { cause });
  }

  async round(call: CallOptions): Promise<void> {
    const { storage, jobs, scrubPeriodMs } = this.#options;
    const { clock } = storage.repair;
    await this.#noticeVolumes(call);
    if (clock.monotonicMs() >= this.#dueMs) {
      this.#dueMs = clock.monotonicMs() + scrubPeriodMs;
      this.#isUnfinished = true;
      for (const own of this.#own.values())
        if (!isPending(own)) own.position = { beganAtMs: Math.floor(clock.wallMs()) };
    }
    if (!this.#isUnfinished && this.#ready().length === 0) return;
    const id = jobs.start({ kind: 'scrub', unit: 'bytes', inBackground: true }, (job) => this.#scrub(job));
    await jobs.finished(id, call);
  }

  /** A volume may be opened long after the start, or come from another node. */
  async #noticeVolumes(call: CallOptions): Promise<void> {
    const { storage, scrubPeriodMs } = this.#options;
    const { clock, registry } = storage.repair;
    const local = new Set(registry.local().map(({ id }) => id));
    for (const id of this.#own.keys()) if (!local.has(id)) this.#own.delete(id);
    for (const id of local.difference(this.#own)) {
      const stored = new JobPosition(storage.repair, { job: 'scrub', volume: id, codec: scrubPositionCodec });
      const position = await stored.read(call);
      const entry = registry.get(id)?.entry;
      const ageMs = Math.max(0, clock.wallMs() - (position?.beganAtMs ?? entry?.scrubbedAtMs ?? entry?.addedAtMs ?? 0));
      this.#dueMs = Math.min(this.#dueMs, clock.monotonicMs() + scrubPeriodMs - ageMs);
      this.#isUnfinished ||= position !== undefined;
      this.#own.set(id, {
        id,
        stored,
        position,
        retryAtMs: Number.NEGATIVE_INFINITY,
        wasCutShort: position !== undefined,
      });
    }
  }

  #ready(): OwnVolume[] {
    const { clock, registry } = this.#options.storage.repair;
    return [...this.#own.values()].filter(
      (own) => isPending(own) && registry.isAvailable(own.id) && clock.monotonicMs() >= own.retryAtMs,
    );
  }

  async #scrub(job: JobControl): Promise<void> {
    const { storage, duties } = this.#options;
    await this.#showProgress(job);
    await this.#verifyAll(job);
    if (this.#isUnfinished) this.#comparison = await finishScrub(storage, { ...job, duties });
    for (const own of this.#own.values()) {
      if (own.position?.isVerified !== true) continue;
      await own.stored.clear(job).catch(throwIfBug);
      own.position = undefined;
    }
    this.#isUnfinished = false;
  }

  /** The progress includes what earlier attempts have verified. */
  async #showProgress(job: JobControl): Promise<void> {
    const { storage } = this.#options;
    let [doneBytes, totalBytes] = [0, 0];
    for (const { id, position } of this.#own.values()) {
      const volume = storage.registry.volume(id);
      if (position === undefined || volume === undefined || storage.registry.isOffline(id)) continue;
      const { liveBytes } = await usageOf(storage, volume, job);
      doneBytes += Math.round(liveBytes * verifiedShare(position));
      totalBytes += liveBytes;
    }
    job.advance(doneBytes);
    job.expect(totalBytes - doneBytes);
  }

  /** The other volumes may take days, so one that has failed or has come later does not wait for them. */
  async #verifyAll(job: JobControl): Promise<void> {
    const { clock, registry } = this.#options.storage.repair;
    const attempts = new Map<OwnVolume, Promise<void>>();
    try {
      for (;;) {
        for (const own of this.#ready()) attempts.set(own, this.#verify(own, registry.volume(own.id) as Volume, job));
        const ended = Promise.allSettled(attempts.values());
        if (await settlesWithin(ended, retryVolumeMs, { clock, signal: job.signal })) return;
        await this.#noticeVolumes(job).catch(throwIfBug);
      }
    } finally {
      await allDone([...attempts.values()]).finally(() => this.#failures.clear());
    }
  }

  async #verify(own: OwnVolume, volume: Volume, job: JobControl): Promise<void> {
    const { storage, scrubPeriodMs } = this.#options;
    const { clock } = storage.repair;
    let position = own.position as ScrubPosition;
    const { beganAtMs, after } = position;
    const endMs = Math.min(beganAtMs, clock.wallMs()) + shareOfPeriod * scrubPeriodMs;
    const budgetMs = () => (endMs - clock.wallMs()) / Math.max(1, volume.blocks * (1 - verifiedShare(position)));
    const onCopy = (address: BlockAddress) => {
      position = { beganAtMs, after: encodeAddress(address) };
      this.#failures.delete(own.id);
      return own.stored.advance(position, job);
    };
    own.retryAtMs = Number.POSITIVE_INFINITY;
    try {
      const options = { ...job, after: after && decodeAddress(after), isRetry: own.wasCutShort, onCopy, budgetMs };
      const isWhole = await verifyVolume(storage, volume, pace, options);
      this.#failures.delete(own.id);
      if (!isWhole) return;
      await recordScrub(storage, own.id, job);
      position = { beganAtMs, isVerified: true };
    } catch (error) {
      this.#failures.set(own.id, toCopysetError(error));
      throw error;
    } finally {
      // This save has its own time limit, because the job's signal has aborted if the server is stopping.
      using limit = deadline(clock, lastSaveMs, 'saving the position of a scrub');
      await own.stored.save(position, limit).catch(throwIfBug);
      own.position = position;
      own.wasCutShort = isPending(own);
      own.retryAtMs = clock.monotonicMs() + (isPending(own) ? Math.min(retryVolumeMs, scrubPeriodMs) : 0);
    }
  }
}

function isPending({ position }: OwnVolume): boolean {
  return position !== undefined && position.isVerified !== true;
}

function verifiedShare({ after, isVerified }: ScrubPosition): number {
  if (isVerified === true) return 1;
  return after === undefined ? 0 : shareOfNamesBefore(decodeAddress(after).name);
}
