/**
 * The loaders of one machine begin hundreds of reads at once, and the site has to decide each. Forwarded together, they
 * would each need a new connection, and exceed the limits at both ends. So they need permits, although only the site
 * can tell to which team a request belongs.
 *
 * 1. A request of an unknown team needs a shared permit. That lasts only until the site has checked the signature,
 *    which
 *    no client can prolong.
 * 2. From then until the head of its reply, a read has one of the permits of its team.
 * 3. If the team has none left, the site defers the read. It waits here, without a connection, and is sent again.
 */

import { type Forward, isRepeatable } from '../../api/s3/forwarded-request.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import type { Permit } from '../../base/async/semaphore.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { shareOf, teamsAmong } from '../../base/teams/fair-shares.ts';
import { TeamSemaphore } from '../../base/teams/team-semaphore.ts';

/** A node accepts 64 connections for each member, which needs 13 for other calls. */
export const forwardPermits = { ofSingleEdge: 64, ofMember: 16 } as const;
const maxWaitersOfTeam = 2_048;
/** Most clients give up after a minute, and should get an answer before. */
const maxWaitMs = 30_000;
/** A reply can take long, for example at a mirror. Such a request passes its permit on. */
const maxPermitMs = 2_000;

/** The result rejects with `busy` if the team's queue is full, or if a permit does not come in time. */
export function forwardWithPermits(forward: Forward, permits: number, clock: Clock): Forward {
  // The limit on connections bounds these waiters. With a lower bound, forged requests could get real ones refused.
  const shared = { capacity: permits, capacityOfTeam: permits, maxWaitersOfTeam: Infinity };
  const unverified = { reads: new TeamSemaphore('reads', shared), writes: new TeamSemaphore('writes', shared) };
  const verified = new TeamSemaphore('reads', { capacity: Infinity, capacityOfTeam: permits, maxWaitersOfTeam });

  return async (request, body, options = {}) => {
    const isRead = isRepeatable(request, options);
    const address = request.clientAddress;
    using held = new HeldPermit(clock, options);
    let { team } = options;
    if (team === undefined) {
      await held.waitIn(unverified[isRead ? 'reads' : 'writes'], options.likelyClient ?? shareOf({ team, address }));
      const onTeam = (found: string) => {
        team = found;
        held.replaceWith(isRead ? verified.takeAnyway(shareOf({ team, address })) : undefined);
        options.onTeam?.(team);
      };
      const fullTeams = isRead ? teamsAmong(verified.fullTeams, address) : [];
      const reply = await forward({ ...request, fullTeams }, body, { ...options, onTeam });
      if (!isRead || reply.isDeferred !== true) return reply;
      held.replaceWith(undefined);
      // Reading the end of the body frees the connection for other requests.
      for await (const piece of reply.body) piece.release();
    }
    if (isRead) await held.waitIn(verified, shareOf({ team, address }));
    return await forward(request, body, { ...options, team });
  };
}

/** The permit that a request holds at the moment. All its waits have one deadline. */
class HeldPermit implements Disposable {
  readonly #clock: Clock;
  readonly #limit: CallOptions & Disposable;
  #permit: Permit | undefined;
  #cancelTimer: (() => void) | undefined;

  constructor(clock: Clock, options: CallOptions) {
    this.#clock = clock;
    this.#limit = deadline(clock, maxWaitMs, 'waiting for a permit', options);
  }

  async waitIn(queue: TeamSemaphore, team: string): Promise<void> {
    this.replaceWith(await queue.acquire(1, { team, signal: this.#limit.signal }).catch(timeoutAsBusy));
  }

  replaceWith(permit: Permit | undefined): void {
    this.#cancelTimer?.();
    this.#permit?.release();
    this.#permit = permit;
    this.#cancelTimer = permit && this.#clock.timer(maxPermitMs, permit.release);
  }

  [Symbol.dispose](): void {
    this.replaceWith(undefined);
    this.#limit[Symbol.dispose]();
  }
}

function timeoutAsBusy(cause: unknown): never {
  if (!isCopysetError(cause, 'timeout')) throw cause;
  throw new CopysetError('busy', "too many requests are waiting for the edge's upstream", { cause });
}
