/**
 * A virtual clock: hours of retries and timeouts take no time and always happen in the same order. Time advances only
 * when everything else is waiting.
 */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { type CallOptions, raceAbort } from '../../../src/base/async/abort.ts';
import type { Clock } from '../../../src/base/clock.ts';

const iterationsToPass = 20;

type Timer = { readonly atMs: number; readonly number: number; readonly fire: () => void };

export class VirtualTime {
  nowMs = 0;
  #timers: Timer[] = [];
  #made = 0;

  /** A clock of one process; after `stop` nothing that sleeps in it wakes up. */
  clock(): { readonly clock: Clock; readonly stop: () => void } {
    const state = { isStopped: false };
    const timer = (ms: number, act: () => void) => {
      const added = {
        atMs: this.nowMs + ms,
        number: this.#made++,
        fire: () => (state.isStopped ? undefined : act()),
      };
      this.#add(added);
      return () => {
        this.#timers = this.#timers.filter((one) => one !== added);
      };
    };
    const sleep = async (ms: number, options: CallOptions = {}) => {
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancel = timer(ms, resolve);
      try {
        await raceAbort(promise, options.signal);
      } finally {
        cancel();
      }
    };
    const nowMs = () => this.nowMs;
    return {
      clock: { wallMs: nowMs, monotonicMs: nowMs, sleep, timer },
      stop: () => Object.assign(state, { isStopped: true }),
    };
  }

  /** Everything that needs no time happens; then the next one who sleeps wakes up. False when nobody sleeps. */
  async step(): Promise<boolean> {
    await nextIteration();
    const next = this.#timers.shift();
    if (next === undefined) return false;
    this.nowMs = Math.max(this.nowMs, next.atMs);
    next.fire();
    await nextIteration();
    return true;
  }

  /** Everything that needs no time happens. */
  async pass(): Promise<void> {
    for (let iterations = 0; iterations < iterationsToPass; iterations++) await nextIteration();
  }

  /** Steps until `promise` settles; fails when it cannot, or takes longer than `ms`. */
  async until<T>(promise: Promise<T>, ms: number): Promise<T> {
    let isSettled = false;
    const settle = () => {
      isSettled = true;
    };
    promise.then(settle, settle);
    const endMs = this.nowMs + ms;
    for (;;) {
      await nextIteration();
      if (isSettled) return promise;
      const stepped = await this.step();
      if (isSettled) return promise;
      if (!stepped || this.nowMs > endMs) throw new Error(`nothing came of it in ${ms} ms`);
    }
  }

  #add(timer: Timer): void {
    const at = this.#timers.findIndex(({ atMs }) => atMs > timer.atMs);
    this.#timers.splice(at < 0 ? this.#timers.length : at, 0, timer);
  }
}
