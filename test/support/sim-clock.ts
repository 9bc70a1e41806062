/**
 * Simulated time. It advances to the next sleeper only when nothing else can run, so hours pass in a moment and a seed
 * always gives the same history.
 */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { type CallOptions, raceAbort } from '../../src/base/async/abort.ts';
import type { Clock } from '../../src/base/clock.ts';
import { CopysetError } from '../../src/base/errors.ts';
import { threadTime } from '../../src/base/teams/thread-time.ts';

type Timer = { readonly atMs: number; readonly number: number; readonly wake: () => void; cancelled: boolean };

/** Start time of each simulation; any current date. */
const epochMs = 1_800_000_000_000;

export class SimTime {
  #nowMs = 0;
  #made = 0;
  readonly #timers = new TimerHeap();
  readonly #realWork: Promise<unknown>[] = [];

  get nowMs(): number {
    return this.#nowMs;
  }

  /**
   * The clock of one process, whose wall time is `aheadMs` ahead. After `stop` its sleepers never wake up, like in a
   * dead process.
   */
  clock(aheadMs = 0): SimClock {
    return new SimClock(this, aheadMs);
  }

  /** Runs until the promise settles. Fails if nothing else can happen or `mostMs` have passed. */
  async run<T>(promise: Promise<T>, maxMs: number, what: string): Promise<T> {
    const endMs = this.#nowMs + maxMs;
    let settled = false;
    const settle = () => {
      settled = true;
    };
    promise.then(settle, settle);
    for (await nextIteration(); !settled; await nextIteration()) {
      if (this.#realWork.length > 0) {
        await Promise.allSettled(this.#realWork.splice(0));
        continue;
      }
      // Code that has no clock of its own, such as a parser, pauses by real time.
      if (threadTime.hasWaiters) continue;
      const timer = this.#timers.take();
      if (timer === undefined) throw new CopysetError('bug', `${what}: everybody waits and nobody sleeps`);
      if (timer.atMs > endMs) throw new CopysetError('timeout', `${what}: not done after ${maxMs} ms`);
      this.#nowMs = Math.max(this.#nowMs, timer.atMs);
      timer.wake();
    }
    return promise;
  }

  /** Lets time stand still until some work outside the simulation has ended, such as that of a thread. */
  standStillFor(work: Promise<unknown>): void {
    this.#realWork.push(work);
  }

  /** For `SimClock`. */
  sleeper(ms: number, wake: () => void): { cancel(): void } {
    const timer = { atMs: this.#nowMs + Math.max(0, ms), number: this.#made++, wake, cancelled: false };
    this.#timers.add(timer);
    return {
      cancel: () => {
        timer.cancelled = true;
      },
    };
  }
}

export class SimClock implements Clock {
  readonly #time: SimTime;
  readonly #aheadMs: number;
  #stopped = false;

  constructor(time: SimTime, aheadMs = 0) {
    this.#time = time;
    this.#aheadMs = aheadMs;
  }

  /** Whether its process is dead. */
  get isStopped(): boolean {
    return this.#stopped;
  }

  wallMs(): number {
    return epochMs + this.#aheadMs + Math.floor(this.#time.nowMs);
  }

  monotonicMs(): number {
    return this.#time.nowMs;
  }

  async sleep(ms: number, options: CallOptions = {}): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const sleeper = this.#time.sleeper(ms, () => {
      if (!this.#stopped) resolve();
    });
    try {
      await raceAbort(promise, options.signal);
    } finally {
      sleeper.cancel();
    }
  }

  timer(ms: number, act: () => void): () => void {
    const sleeper = this.#time.sleeper(ms, () => {
      if (!this.#stopped) act();
    });
    return () => sleeper.cancel();
  }

  stop(): void {
    this.#stopped = true;
  }
}

/** The earliest timer first; at the same time, the one that was set first. */
class TimerHeap {
  readonly #timers: Timer[] = [];

  add(timer: Timer): void {
    this.#timers.push(timer);
    for (let at = this.#timers.length - 1; at > 0;) {
      const parent = (at - 1) >> 1;
      if (!this.#swapIfBefore(at, parent)) return;
      at = parent;
    }
  }

  /** Removes cancelled timers on the way. */
  take(): Timer | undefined {
    for (;;) {
      const first = this.#timers[0];
      const last = this.#timers.pop();
      if (first === undefined || last === undefined) return undefined;
      if (first !== last) {
        this.#timers[0] = last;
        this.#sink();
      }
      if (!first.cancelled) return first;
    }
  }

  #sink(): void {
    for (let at = 0; ;) {
      const left = 2 * at + 1;
      if (left >= this.#timers.length) return;
      const child =
        left + 1 < this.#timers.length && isBefore(this.#timer(left + 1), this.#timer(left)) ? left + 1 : left;
      if (!this.#swapIfBefore(child, at)) return;
      at = child;
    }
  }

  #timer(at: number): Timer {
    return this.#timers[at] as Timer;
  }

  #swapIfBefore(child: number, parent: number): boolean {
    const [one, other] = [this.#timer(child), this.#timer(parent)];
    if (!isBefore(one, other)) return false;
    this.#timers[child] = other;
    this.#timers[parent] = one;
    return true;
  }
}

function isBefore(one: Timer, other: Timer): boolean {
  return one.atMs - other.atMs < 0 || (one.atMs === other.atMs && one.number < other.number);
}
