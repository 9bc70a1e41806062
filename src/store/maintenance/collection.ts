/**
 * Decides when garbage is collected: rarely while there is space, and continuously while a volume is nearly full. A
 * pass reads the whole catalog, so it is followed by a pause that grows with its duration.
 */
import { toCopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { Log } from '../../base/observe/log.ts';
import { isAnyVolumeNearlyFull } from '../replica/nearly-full.ts';
import type { Storage } from '../storage/storage.ts';

const minute = 60_000;
/** The pause after a pass is `ratio` times the duration of the pass, but at least `minMs`. */
const pauses = {
  /** All volumes have enough free space. The option `collect-period` is the shortest pause. */
  normal: { minMs: Number.POSITIVE_INFINITY, ratio: 9 },
  /** Space is needed, and the last pass found garbage or deleted some. */
  urgent: { minMs: 0, ratio: 1 },
  /** Space is needed, and the last pass found nothing. A user may delete data soon. */
  watchful: { minMs: 20_000, ratio: 4 },
} as const;

/**
 * The pause after a pass that took `tookMs`. A short period also shortens the part that grows with the duration of the
 * pass: it is never more than one period for each minute of the pass.
 */
export function pauseAfterPass(need: keyof typeof pauses, tookMs: number, collectPeriodMs: number): number {
  const { minMs, ratio } = pauses[need];
  return Math.max(Math.min(minMs, collectPeriodMs), Math.min(ratio, collectPeriodMs / minute) * tookMs);
}

export type CollectionOptions = {
  readonly storage: Storage;
  readonly jobs: Jobs;
  readonly log: Log;
  /** The shortest pause between two passes while all volumes have space. */
  readonly collectPeriodMs: number;
};

export class Collection {
  /** How often to check whether a pass is due. */
  readonly checkMs: number;
  readonly #options: CollectionOptions;
  #lastPass: { readonly endedMs: number; readonly tookMs: number; readonly wasUseful: boolean };
  #isRunning = false;
  #isSpaceNeeded = false;
  #failure: string | undefined;

  constructor(options: CollectionOptions) {
    this.#options = options;
    this.checkMs = Math.min(5_000, options.collectPeriodMs);
    const firstMs = Math.max(0, options.collectPeriodMs - minute);
    this.#lastPass = { endedMs: options.storage.repair.clock.monotonicMs() - firstMs, tookMs: 0, wasUseful: false };
  }

  /** Whether a volume was nearly full at the last check. */
  get isSpaceNeeded(): boolean {
    return this.#isSpaceNeeded;
  }

  /** Why deleted data still occupies space that is needed; undefined if nothing prevents its deletion. */
  get obstacle(): string | undefined {
    if (!this.#isSpaceNeeded) return undefined;
    if (this.#failure !== undefined) return `Garbage collection failed and will be repeated: ${this.#failure}`;
    const writes = this.#options.storage.collector.waitingFor();
    return writes === undefined ? undefined : `Garbage collection waits for ${writes}.`;
  }

  /**
   * Starts a pass if one is due, but does not wait for it to end, because a pass may wait for uploads that take an
   * hour.
   */
  async round(signal: AbortSignal): Promise<void> {
    this.#isSpaceNeeded = await isAnyVolumeNearlyFull(this.#options.storage.repair, { signal });
    if (this.#options.storage.history?.isOld === true) return;
    if (!this.#isRunning && this.#isDue()) void this.#collect(signal);
  }

  async #collect(stopping: AbortSignal): Promise<void> {
    const { storage, jobs, log } = this.#options;
    const { clock } = storage.repair;
    const beganMs = clock.monotonicMs();
    let wasUseful = false;
    const work = async (job: JobControl) => {
      const isSpaceNeeded = () => this.#isSpaceNeeded;
      const { trashed, purged } = await storage.collector.collect({ signal: job.signal, isSpaceNeeded });
      job.advance(purged);
      if (purged > 0) log.info('Garbage was collected.', { deletedBlocks: purged });
      wasUseful = trashed + purged > 0;
    };
    this.#isRunning = true;
    try {
      await jobs.finished(jobs.start({ kind: 'collect', unit: 'blocks' }, work));
      this.#failure = undefined;
    } catch (error) {
      this.#failure = toCopysetError(error).message;
      if (!stopping.aborted) log.warn('Garbage collection failed and will be repeated.', { error });
    }
    const endedMs = clock.monotonicMs();
    this.#lastPass = { endedMs, tookMs: endedMs - beganMs, wasUseful };
    this.#isRunning = false;
  }

  #isDue(): boolean {
    const { endedMs, tookMs, wasUseful } = this.#lastPass;
    const need = this.#isSpaceNeeded ? (wasUseful ? 'urgent' : 'watchful') : 'normal';
    const { storage, collectPeriodMs } = this.#options;
    return storage.repair.clock.monotonicMs() - endedMs >= pauseAfterPass(need, tookMs, collectPeriodMs);
  }
}
