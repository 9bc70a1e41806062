/** Finds out whether the calls of a disk or a storage engine still complete. See docs/design/repair.md. */
import type { Clock } from '../../base/clock.ts';
import { interceptCalls, runAbortable } from './calls.ts';
import type { Disk } from './disk.ts';

export type ProgressOptions = {
  readonly clock: Clock;
  /** Resolves when the calls that were made so far no longer wait for a thread. */
  readonly passThreads?: () => Promise<void>;
};

/** A write then has half of its timeout left to finish without the disk. */
const diskHungAfterSeconds = 15;

/** Counts ticks instead of reading the clock, so that a pause of the process or a lack of threads counts only once. */
export class Progress {
  readonly #options: ProgressOptions;
  readonly #hungAfterSeconds: number;
  #running = 0;
  #stalledSeconds = 0;
  #cancelTick: (() => void) | undefined;
  #isClosed = false;

  constructor(options: ProgressOptions, hungAfterSeconds = diskHungAfterSeconds) {
    this.#options = options;
    this.#hungAfterSeconds = hungAfterSeconds;
  }

  get isIdle(): boolean {
    return this.#running === 0;
  }

  /** Whether calls are running, and none has ended since the last tick. */
  get isStalled(): boolean {
    return this.#stalledSeconds > 0;
  }

  get isHung(): boolean {
    return this.#stalledSeconds >= this.#hungAfterSeconds;
  }

  /** `call` must not end early when its caller gives up. */
  track<T>(call: Promise<T>): Promise<T> {
    this.#running += 1;
    if (this.#cancelTick === undefined) this.#schedule();
    call.then(this.#onEnd, this.#onEnd);
    return call;
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTick?.();
  }

  readonly #onEnd = (): void => {
    this.#running -= 1;
    this.#stalledSeconds = 0;
  };

  #schedule(): void {
    if (!this.#isClosed) this.#cancelTick = this.#options.clock.timer(1_000, () => void this.#tick());
  }

  async #tick(): Promise<void> {
    if (!this.isIdle) await this.#options.passThreads?.();
    this.#cancelTick = undefined;
    if (this.isIdle) return;
    this.#stalledSeconds += 1;
    this.#schedule();
  }
}

/** The kinds of calls are watched separately, because a frozen disk still reads, and the kernel caches lookups. */
export class WatchedDisk {
  /** Only the calls of this disk are watched. */
  readonly disk: Disk;
  readonly writes: Progress;
  readonly reads: Progress;
  readonly lookups: Progress;

  constructor(disk: Disk, options: ProgressOptions) {
    this.writes = new Progress(options);
    this.reads = new Progress(options);
    this.lookups = new Progress(options);
    this.disk = interceptCalls(disk, {
      run: (kind, work, call) => runAbortable(() => this[kind].track(work()), call),
      close: (file) => file.close(),
    });
  }

  close(): void {
    for (const progress of [this.writes, this.reads, this.lookups]) progress.close();
  }
}
