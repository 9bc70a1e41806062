/**
 * Finds the slow uploads of a thread, with one timer for all of them.
 *
 * An upload counts as slow if it receives fewer than `slow.bytes` during `slow.checks` checks, which is about half a
 * second. Counting checks instead of time keeps a busy thread from blaming its clients: the checks then run late, and
 * between any two of them the thread has read from its connections.
 */
import type { Clock } from '../../../base/clock.ts';
import { memoize } from '../../../base/collections/memoize.ts';
import { perThread } from '../../../base/collections/per-thread.ts';
import { KiB, MiB } from '../../../base/units.ts';

const slow = { bytes: MiB, checks: 32, checkEveryMs: 15 };
/** The size of a slow upload's blocks while memory is scarce. */
export const shortBlockBytes = 256 * KiB;
/** An upload that receives even less keeps only this much unfilled memory, so that all connections together fit. */
export const stalledBytes = 16 * KiB;

export type WatchedUpload = {
  readonly receivedBytes: number;
  /** This time does not count against the client. */
  readonly waitsForServer: boolean;
  /** The upload's block could end at the next multiple of `unitBytes`. */
  noteSlow(unitBytes: number): void;
};

class SlowUploads {
  readonly #clock: Clock;
  readonly #periods = new Map<WatchedUpload, { checks: number; readonly beganAtBytes: number }>();
  #cancelTimer: (() => void) | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  watch(upload: WatchedUpload): Disposable {
    if (this.#periods.size === 0) this.#planCheck();
    this.#beginPeriod(upload);
    const stop = () => {
      this.#periods.delete(upload);
      if (this.#periods.size === 0) this.#cancelTimer?.();
    };
    return { [Symbol.dispose]: stop };
  }

  #beginPeriod(upload: WatchedUpload): void {
    this.#periods.set(upload, { checks: 0, beganAtBytes: upload.receivedBytes });
  }

  #planCheck(): void {
    this.#cancelTimer = this.#clock.timer(slow.checkEveryMs, () => this.#check());
  }

  #check(): void {
    this.#planCheck();
    for (const [upload, period] of this.#periods) {
      if (upload.waitsForServer || ++period.checks < slow.checks) continue;
      const newBytes = upload.receivedBytes - period.beganAtBytes;
      this.#beginPeriod(upload);
      if (newBytes < slow.bytes) upload.noteSlow(newBytes < stalledBytes ? stalledBytes : shortBlockBytes);
    }
  }
}

const watchers = perThread(() => memoize((clock: Clock) => new SlowUploads(clock)));

/** Watches the upload until the result is disposed of. */
export function watchUpload(clock: Clock, upload: WatchedUpload): Disposable {
  return watchers()(clock).watch(upload);
}
