/** A busy server needs less CPU time if it handles requests and writes in groups (docs/decisions/small-requests.md). */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterTurn, type Clock } from '../clock.ts';

/** Resolves when the group should start. `waiting` returns the number of its writes so far. */
export type Gather = (waiting: () => number) => Promise<void>;

/** A shorter turn of the event loop had nothing to do. */
const idleTurnMs = 0.05;
const maxDelayMs = 5;
/** Larger groups save little, and the disk would be idle meanwhile. */
const enoughWrites = 32;

/**
 * Waits for one turn of the event loop. If several writes wait by then, it goes on until the loop is idle. `clock` must
 * show real time, because it measures the turns.
 */
export function gatherWhileBusy(clock: Pick<Clock, 'monotonicMs'>): Gather {
  return async (waiting) => {
    const startedMs = clock.monotonicMs();
    let nowMs = startedMs;
    let isBusy = true;
    do {
      const beforeMs = nowMs;
      await nextTurn();
      nowMs = clock.monotonicMs();
      isBusy = nowMs - beforeMs >= idleTurnMs;
    } while (isBusy && waiting() > 1 && waiting() < enoughWrites && nowMs - startedMs < maxDelayMs);
  };
}

/**
 * Returns a function that lets its callers continue together: after the I/O of this turn of the event loop, or as soon
 * as `maxCallers` wait. They then take each step one after the other, while its code is in the processor's cache.
 */
export function startTogether(maxCallers: number): () => Promise<void> {
  const waiting: (() => void)[] = [];
  const start = () => {
    for (const resolve of waiting.splice(0)) resolve();
  };
  return () =>
    new Promise((resolve) => {
      if (waiting.push(resolve) === 1) afterTurn(start);
      if (waiting.length >= maxCallers) start();
    });
}
