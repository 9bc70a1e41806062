/**
 * Decides when garbage is collected: rarely while there is space, and continuously while a volume is low on it. A
 * pass reads the whole catalog, so it is followed by a pause that grows with its duration.
 *
 * A process collects the slices that `Duties` gives it, one at a time. A pass keeps its range and runs to its end, even
 * if the slices are divided or assigned anew meanwhile.
 */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { Log } from '../../base/observe/log.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { raiseSliceCount, readSliceCount, type Slice, sliceOf, slicesNeeded } from '../object/collect/slices.ts';
import { isAnyVolumeNearlyFull } from '../replica/nearly-full.ts';
import type { Storage } from '../startup/storage.ts';
import type { Duties } from './duties.ts';

const minute = 60_000;
/** The filter for this many blocks takes 3 GB. */
const defaultMaxBlocksPerSlice = 2e9;
/** A pass of a large site takes days. Nine times as long a pause would keep its garbage for weeks. */
const maxPauseMs = 6 * 60 * minute;
/** The pause after a pass is `ratio` times the duration of the pass, but at least `minMs`. */
const pauses = {
  /** All volumes have enough free space. The option `collect-period` is the shortest pause. */
  normal: { minMs: Number.POSITIVE_INFINITY, ratio: 9 },
  /** Space is low, and the last pass found garbage or deleted some. */
  urgent: { minMs: 0, ratio: 1 },
  /** The last pass failed, or it found nothing although space is low. A user may delete data soon. */
  watchful: { minMs: 20_000, ratio: 4 },
} as const;

/**
 * The pause after a pass that took `tookMs`. A short period also shortens the part that grows with the duration of the
 * pass: it is never more than one period for each minute of the pass.
 */
export function pauseAfterPass(need: keyof typeof pauses, tookMs: number, collectPeriodMs: number): number {
  const { minMs, ratio } = pauses[need];
  const growingMs = Math.min(maxPauseMs, Math.min(ratio, collectPeriodMs / minute) * tookMs);
  return Math.max(Math.min(minMs, collectPeriodMs), growingMs);
}

export type CollectionOptions = {
  readonly storage: Storage;
  readonly jobs: Jobs;
  readonly log: Log;
  /** The shortest pause between two passes while all volumes have space. */
  readonly collectPeriodMs: number;
  readonly duties: Pick<Duties, 'ownSlices'>;
  /** Only tests set these two. `minSlices` must be a power of two. */
  readonly minSlices?: number | undefined;
  readonly maxBlocksPerSlice?: number | undefined;
};

/** `isRepeated` says that the previous pass had such a failure too. */
type Failure = { readonly error: CopysetError; readonly isRepeated: boolean };

type Pass = {
  readonly endedMs: number;
  readonly tookMs: number;
  readonly wasUseful: boolean;
  /** A sentence about what kept the pass from deleting garbage. */
  readonly obstacle?: string | undefined;
  readonly failure?: Failure | undefined;
  readonly leftOut?: ReadonlyMap<VolumeId, Failure>;
};

export class Collection {
  /** How often to check whether a pass is due. */
  readonly checkMs: number;
  readonly #options: CollectionOptions;
  /** The last pass over each slice, by the slice's first partition. */
  readonly #lastPasses = new Map<number, Pass>();
  /** Stands in for the last pass over a slice that this process has not collected yet. */
  readonly #noPass: Pass;
  #recorded = { count: 1, atMs: Number.NEGATIVE_INFINITY };
  #own: readonly Slice[] = [];
  /** The size of the last complete pass serves as the estimate for the next one. */
  #recordsPerPass = 0;
  #running: Promise<void> | undefined;
  #isSpaceNeeded = false;

  constructor(options: CollectionOptions) {
    this.#options = options;
    this.checkMs = Math.min(5_000, options.collectPeriodMs);
    const firstMs = Math.max(0, options.collectPeriodMs - minute);
    this.#noPass = { endedMs: options.storage.repair.clock.monotonicMs() - firstMs, tookMs: 0, wasUseful: false };
  }

  /** Whether a volume was nearly full at the last check. Only a process that has a slice checks that. */
  get isSpaceNeeded(): boolean {
    return this.#isSpaceNeeded;
  }

  /** Why deleted data still occupies space that is needed; undefined if nothing here prevents its deletion. */
  get obstacle(): string | undefined {
    if (!this.#isSpaceNeeded) return undefined;
    const earlier = this.#own.map((slice) => this.#lastPassOf(slice).obstacle).find((each) => each !== undefined);
    const awaited = this.#options.storage.collector.waitingFor();
    return earlier ?? (awaited === undefined ? undefined : `Garbage collection waits for ${awaited}.`);
  }

  /**
   * Starts a pass if one is due, but does not wait for it to end, because a pass may wait for uploads that take an
   * hour. Rejects while the passes over a slice keep failing or leaving out a volume, so that the runner reports it.
   */
  async round(signal: AbortSignal): Promise<void> {
    const { storage, duties, minSlices = 1 } = this.#options;
    const count = Math.max(minSlices, await this.#recordedSlices(signal));
    this.#own = duties.ownSlices(count).map((index) => sliceOf(index, count));
    this.#isSpaceNeeded = this.#own.length > 0 && (await isAnyVolumeNearlyFull(storage.repair, { signal }));
    if (storage.history?.isOld === true) return;
    const [next] = this.#own
      .filter((slice) => this.#isDue(slice))
      .toSorted((left, right) => this.#lastPassOf(left).endedMs - this.#lastPassOf(right).endedMs);
    if (next !== undefined) this.#running ??= this.#collect(next, signal);
    for (const { failure, leftOut = [] } of this.#own.map((slice) => this.#lastPassOf(slice))) {
      if (failure?.isRepeated === true) throw failure.error;
      for (const [volume, { error: cause, isRepeated }] of leftOut) {
        // A volume that is offline has an issue of its own.
        if (isRepeated && storage.registry.isAvailable(volume))
          throw new CopysetError(cause.code, `volume ${volume} keeps its garbage: ${cause.message}`, { cause });
      }
    }
  }

  /** Waits for the running pass, if there is one. */
  async passEnded({ signal }: CallOptions): Promise<void> {
    if (this.#running !== undefined) await raceAbort(this.#running, signal);
  }

  /** Doubles the slices if the last pass has found too many blocks. Every node does this, so it reads only rarely. */
  async #recordedSlices(signal: AbortSignal): Promise<number> {
    const { storage, maxBlocksPerSlice = defaultMaxBlocksPerSlice } = this.#options;
    const { kv, clock } = storage.repair;
    const needed = slicesNeeded(storage.collector.blocks, maxBlocksPerSlice);
    const isTooFew = needed > this.#recorded.count;
    if (isTooFew) await raiseSliceCount(kv, needed, { signal });
    if (isTooFew || clock.monotonicMs() - this.#recorded.atMs >= minute)
      this.#recorded = { count: await readSliceCount(kv, { signal }), atMs: clock.monotonicMs() };
    return this.#recorded.count;
  }

  async #collect(slice: Slice, stopping: AbortSignal): Promise<void> {
    const { storage, jobs, log } = this.#options;
    const { clock } = storage.repair;
    const beganMs = clock.monotonicMs();
    let wasUseful = false;
    let failure: Failure | undefined;
    let obstacle: string | undefined;
    const leftOut = new Map<VolumeId, Failure>();
    const onLeftOut = (volume: VolumeId, error: CopysetError) => {
      leftOut.set(volume, { error, isRepeated: this.#lastPassOf(slice).leftOut?.has(volume) === true });
      log.warn('Garbage collection has left out a volume that did not answer.', { volume, error });
      obstacle = `Garbage collection has left out volume ${volume} and will be repeated: ${error.message}`;
    };
    const work = async (job: JobControl) => {
      const pass = { signal: job.signal, slice, isSpaceNeeded: () => this.#isSpaceNeeded, onLeftOut };
      let seen = 0;
      const onProgress = (records: number) => {
        seen += records;
        job.advance(records);
        if (this.#recordsPerPass > 0) job.expect(Math.max(0, this.#recordsPerPass - seen));
      };
      const { trashed, purged } = await storage.collector.collect({ ...pass, onProgress });
      this.#recordsPerPass = seen;
      const tookMs = Math.round(clock.monotonicMs() - beganMs);
      if (purged > 0) log.info('Garbage was collected.', { deletedBlocks: purged, tookMs });
      wasUseful = trashed + purged > 0;
    };
    try {
      await jobs.finished(jobs.start({ kind: 'collect', unit: 'records' }, work));
    } catch (error) {
      failure = { error: toCopysetError(error), isRepeated: this.#lastPassOf(slice).failure !== undefined };
      obstacle = `Garbage collection failed and will be repeated: ${failure.error.message}`;
      if (!stopping.aborted) log.warn('Garbage collection failed and will be repeated.', { error });
    }
    const endedMs = clock.monotonicMs();
    this.#lastPasses.set(slice.from, { endedMs, tookMs: endedMs - beganMs, wasUseful, obstacle, failure, leftOut });
    this.#running = undefined;
  }

  #lastPassOf({ from }: Slice): Pass {
    return this.#lastPasses.get(from) ?? this.#noPass;
  }

  #isDue(slice: Slice): boolean {
    const { endedMs, tookMs, wasUseful, failure } = this.#lastPassOf(slice);
    const isLow = this.#options.storage.registry.holding().some(({ isLowOnSpace }) => isLowOnSpace);
    const need = isLow || this.#isSpaceNeeded || failure !== undefined ? (wasUseful ? 'urgent' : 'watchful') : 'normal';
    const { storage, collectPeriodMs } = this.#options;
    // A single failure is usually an accident, and must not cost hours.
    const pauseMs = pauseAfterPass(need, failure?.isRepeated === false ? 0 : tookMs, collectPeriodMs);
    return storage.repair.clock.monotonicMs() - endedMs >= pauseMs;
  }
}
