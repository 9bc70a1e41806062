/** Limits the calls that one edge has running at one node, because each holds memory until its answer has been read. */
import { Semaphore } from '../../../base/async/semaphore.ts';
import type { Clock } from '../../../base/clock.ts';
import { getOrCreate } from '../../../base/memoize.ts';
import { maxMembers } from '../../../store/catalog/records/edge-member.ts';
import type { PeerMethod } from '../peers.ts';

type CallLimit = { readonly running: number; readonly waiting: number };

/**
 * A machine makes one call to sync and twelve for blocks at a time. The rest is for calls on connections that broke.
 */
export const callLimits = {
  syncsOfSingleEdge: { running: 8, waiting: 0 },
  syncsOfMembers: { running: 32, waiting: 2 * maxMembers },
  scansOfMembers: { running: 8, waiting: 2 * maxMembers },
  blocks: { running: 64, waiting: 16 * maxMembers },
} as const satisfies Record<string, CallLimit>;

const unreadMs = 5_000;
const unreadPerRunning = 2;

/**
 * Calls beyond `running` wait in order, and those beyond `waiting` are refused with `busy`. The connections of a frozen
 * member last for minutes, so a call whose answer is not being read passes its turn on. Such calls have their own
 * limit.
 */
export function limited(method: PeerMethod, { running, waiting }: CallLimit, clock: Clock): PeerMethod {
  const byEdge = new Map<string, { readonly turns: Semaphore; readonly unread: Semaphore }>();
  return {
    ...method,
    async *answer(peer, message, options) {
      const { turns, unread } = getOrCreate(byEdge, peer.name, () => ({
        turns: new Semaphore(`${method.name} calls of one edge`, running, waiting),
        unread: new Semaphore(`unread ${method.name} answers of one edge`, unreadPerRunning * running, 0),
      }));
      const turn = await turns.acquire(1, options);
      let held = turn;
      const passTurnOn = () => {
        held = unread.tryAcquire() ?? turn;
        if (held !== turn) turn.release();
      };
      let stopTimer: (() => void) | undefined;
      try {
        for await (const piece of method.answer(peer, message, options)) {
          stopTimer = waiting > 0 && held === turn ? clock.timer(unreadMs, passTurnOn) : undefined;
          yield piece;
          stopTimer?.();
        }
      } finally {
        stopTimer?.();
        held.release();
      }
    },
  };
}
