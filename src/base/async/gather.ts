/**
 * Decides when a group of writes starts. A group costs several times as much CPU time as one small write in it, so a
 * busy server gets faster if it first handles the requests that have arrived (docs/decisions/small-requests.md).
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Clock } from '../clock.ts';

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
