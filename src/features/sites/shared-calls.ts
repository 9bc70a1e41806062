/**
 * Lets many requests share one call to another site. A request never joins a call that has already begun, so the result
 * is always newer than the request. A few calls run at once, so that a request rarely waits before its call begins.
 */

import { assert } from '../../base/assert.ts';
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { getOrCreate } from '../../base/memoize.ts';

type Work = () => Promise<void>;

/** The calls with one key. */
type Lane = {
  /** The number of calls in progress. Invariant: it is at most `maxCallsAtOnce`. */
  running: number;
  /** The call that new requests share. Invariant: it has not begun, and exists only while the lane is full. */
  next?: (PromiseWithResolvers<void> & { readonly work: Work }) | undefined;
};

const maxCallsAtOnce = 4;

export class SharedCalls {
  readonly #lanes = new Map<string, Lane>();

  /** All calls with the same key must do the same work. The signal ends only this caller's wait. */
  run(key: string, work: Work, { signal }: CallOptions): Promise<void> {
    const lane = getOrCreate(this.#lanes, key, (): Lane => ({ running: 0 }));
    if (lane.running === maxCallsAtOnce) lane.next ??= { ...Promise.withResolvers<void>(), work };
    const result = lane.next?.promise ?? this.#start(key, lane, work);
    result.catch(() => undefined);
    return raceAbort(result, signal);
  }

  async #start(key: string, lane: Lane, work: Work): Promise<void> {
    assert(lane.running < maxCallsAtOnce, 'a shared call begins only in a lane with room');
    lane.running += 1;
    try {
      await work();
    } finally {
      const { next } = lane;
      lane.running -= 1;
      lane.next = undefined;
      next?.resolve(this.#start(key, lane, next.work));
      if (lane.running === 0) this.#lanes.delete(key);
    }
  }
}
