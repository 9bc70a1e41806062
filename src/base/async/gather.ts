/**
 * Decides when a batch of requests or writes starts. A busy server needs less CPU time if it handles requests and
 * writes in batches (see docs/design/writes.md).
 */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { afterIteration, type Clock } from '../clock.ts';

/** Resolves when the batch should start. `waiting` returns the number of writes that are in the batch so far. */
export type Gather = (waiting: () => number) => Promise<void>;

/** If an iteration of the event loop takes less time than this, the loop is considered idle. */
const idleIterationMs = 0.05;
const maxDelayMs = 5;
/** A batch starts once it has this many writes. Waiting for more would save little and leave the disk idle. */
const enoughWrites = 32;

/**
 * Waits for one iteration of the event loop. If several writes are queued by then, keeps waiting until the loop is
 * idle. `clock` must not be simulated, because it measures how long each iteration takes.
 */
export function gatherWhileBusy(clock: Pick<Clock, 'monotonicMs'>): Gather {
  return async (waiting) => {
    const startedMs = clock.monotonicMs();
    let nowMs = startedMs;
    let isBusy = true;
    do {
      const beforeMs = nowMs;
      await nextIteration();
      nowMs = clock.monotonicMs();
      isBusy = nowMs - beforeMs >= idleIterationMs;
    } while (isBusy && waiting() > 1 && waiting() < enoughWrites && nowMs - startedMs < maxDelayMs);
  };
}

/**
 * Returns a barrier that resumes all its callers together: after the I/O of the current event loop iteration, or as
 * soon as `maxCallers` are waiting. The callers then run the same code back to back, while it is in the CPU cache.
 */
export function startTogether(maxCallers: number): () => Promise<void> {
  const waiting: (() => void)[] = [];
  const start = () => {
    for (const resolve of waiting.splice(0)) resolve();
  };
  return () =>
    new Promise((resolve) => {
      if (waiting.push(resolve) === 1) afterIteration(start);
      if (waiting.length >= maxCallers) start();
    });
}

/** Lets a fixed number of callers pass in each iteration of the event loop, in the order of their arrival. */
export class Turnstile {
  readonly #perIteration: number;
  readonly #waiting: (() => void)[] = [];
  #passed = 0;

  constructor(perIteration: number) {
    this.#perIteration = perIteration;
  }

  /** Returns undefined if there is no need to wait. The caller must bound the number of waiters. */
  pass(): Promise<void> | undefined {
    if (this.#passed === this.#perIteration) return new Promise((resolve) => this.#waiting.push(resolve));
    if (this.#passed++ === 0) afterIteration(() => this.#admitWaiting());
    return undefined;
  }

  #admitWaiting(): void {
    const next = this.#waiting.splice(0, this.#perIteration);
    this.#passed = next.length;
    if (next.length > 0) afterIteration(() => this.#admitWaiting());
    for (const resolve of next) resolve();
  }
}
