/** Limits concurrent work, so that one client can use only half of the slots. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { serverTeam } from '../../../base/teams/current-team.ts';
import { shareOf } from '../../../base/teams/fair-shares.ts';
import { TeamPlaces } from '../../../base/teams/team-places.ts';
import { TeamSemaphore } from '../../../base/teams/team-semaphore.ts';
import type { Cause } from './contract.ts';

type Need = Cause & { readonly slots?: number };

export class FairSlots {
  readonly #permits: TeamSemaphore;
  /** This work outlasts its request, so strangers with many addresses need a common bound. */
  readonly #places: TeamPlaces;

  constructor(name: string, slots: number) {
    this.#permits = new TeamSemaphore(name, { capacity: slots, capacityOfTeam: slots / 2, maxWaitersOfTeam: 256 });
    this.#places = new TeamPlaces(name, 2048);
  }

  wouldWait(need: Need): boolean {
    return this.#permits.wouldWait(need.slots ?? 1, clientOf(need));
  }

  /** Rejects with `busy` if the client's queue is full. */
  async use<T>(need: Need, work: () => Promise<T>, { signal }: CallOptions): Promise<T> {
    using _ = this.#places.take(need.requester?.team ?? serverTeam);
    return await this.#permits.use(need.slots ?? 1, work, { team: clientOf(need), signal });
  }
}

/** A client is a team, or the address of an anonymous sender. */
function clientOf({ requester }: Cause): string {
  return requester === undefined ? serverTeam : shareOf(requester);
}
