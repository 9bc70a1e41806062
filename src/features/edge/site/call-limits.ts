/** Limits the calls that one edge has running at one node, because each holds memory until its answer has been read. */

import type { Clock } from '../../../base/clock.ts';
import { TeamSemaphore } from '../../../base/teams/team-semaphore.ts';
import type { PeerMethod } from '../../sites/peers.ts';
import { maxMembers } from './member-records.ts';

type CallLimit = { readonly running: number; readonly waiting: number };

/** A machine makes one call to sync at a time. The rest is for calls on connections that broke. */
export const callLimits = {
  syncsOfSingleEdge: { running: 8, waiting: 0 },
  syncsOfMembers: { running: 32, waiting: 2 * maxMembers },
  scansOfMembers: { running: 8, waiting: 2 * maxMembers },
} as const satisfies Record<string, CallLimit>;

const unreadMs = 5_000;
const unreadPerRunning = 2;

/**
 * Calls beyond `running` wait in order, and those beyond `waiting` are refused with `busy`. The connections of a frozen
 * member last for minutes, so a call whose answer is not being read passes its permit on. Such calls have their own
 * limit.
 */
export function limited(method: PeerMethod, { running, waiting }: CallLimit, clock: Clock): PeerMethod {
  const forEachEdge = (name: string, capacityOfTeam: number, maxWaitersOfTeam: number) =>
    new TeamSemaphore(name, { capacity: Infinity, capacityOfTeam, maxWaitersOfTeam });
  const permits = forEachEdge(`${method.name} calls`, running, waiting);
  const unread = forEachEdge(`unread ${method.name} answers`, unreadPerRunning * running, 0);
  return {
    ...method,
    async *answer(peer, message, options) {
      const team = peer.name;
      const permit = await permits.acquire(1, { ...options, team });
      let held = permit;
      const passPermitOn = () => {
        held = unread.tryAcquire(1, { team }) ?? permit;
        if (held !== permit) permit.release();
      };
      let stopTimer: (() => void) | undefined;
      try {
        for await (const piece of method.answer(peer, message, options)) {
          stopTimer = waiting > 0 && held === permit ? clock.timer(unreadMs, passPermitOn) : undefined;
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
