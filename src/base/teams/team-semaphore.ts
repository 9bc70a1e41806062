/**
 * A semaphore for anything that tenants can ask for. Teams are served fairly, and no team can fill the queue for
 * others.
 */

import { type CallOptions, throwIfAborted } from '../async/abort.ts';
import type { Permit } from '../async/semaphore.ts';
import { CopysetError } from '../errors.ts';
import { currentTeam } from './current-team.ts';
import { TeamQueue } from './team-queue.ts';

/** The caller chooses the unit of the capacities, such as calls or bytes. */
export type TeamCapacity = {
  /** What all teams may hold together. With `Infinity`, no team waits for another. */
  readonly capacity: number;
  /** What one team may hold. Keep it below `capacity` if a client can decide how long a permit is held. */
  readonly capacityOfTeam: number;
  readonly maxWaitersOfTeam: number;
};

/** `team` is the current team by default. */
type TeamOptions = CallOptions & { readonly team?: string | undefined };

export class TeamSemaphore {
  readonly #name: string;
  readonly #limits: TeamCapacity;
  readonly #queue: TeamQueue;

  /** `name` says in the plural what waits here. It appears in errors. */
  constructor(name: string, limits: TeamCapacity) {
    this.#name = name;
    this.#limits = limits;
    this.#queue = new TeamQueue(
      (_, amount) => this.#queue.held + amount <= limits.capacity,
      (team, amount) => this.#queue.heldBy(team) + amount <= limits.capacityOfTeam,
    );
  }

  /**
   * Waits for a permit. An amount above the capacity of a team counts as that capacity. Rejects with `busy` if too
   * many calls of the team are waiting.
   */
  async acquire(wanted = 1, { team = currentTeam(), signal }: TeamOptions = {}): Promise<Permit> {
    throwIfAborted(signal);
    const amount = Math.min(wanted, this.#limits.capacityOfTeam);
    if (!this.#queue.tryTake(team, amount)) {
      if (this.#queue.waitersOf(team) >= this.#limits.maxWaitersOfTeam)
        throw new CopysetError('busy', `too many ${this.#name} are waiting; send fewer requests at a time`);
      await this.#queue.take(team, amount, { signal });
    }
    return this.#queue.permitFor(team, amount);
  }

  /** Works like `acquire`, but returns undefined instead of waiting. */
  tryAcquire(wanted = 1, { team = currentTeam() }: TeamOptions = {}): Permit | undefined {
    const amount = Math.min(wanted, this.#limits.capacityOfTeam);
    return this.#queue.tryTake(team, amount) ? this.#queue.permitFor(team, amount) : undefined;
  }

  /** Counts one unit of work that has begun already, even if it does not fit. */
  takeAnyway(team: string): Permit {
    this.#queue.add(team, 1);
    return this.#queue.permitFor(team, 1);
  }

  wouldWait(wanted: number, team: string): boolean {
    return !this.#queue.mayTake(team, Math.min(wanted, this.#limits.capacityOfTeam));
  }

  /** The teams that hold all that one team may. */
  get fullTeams(): string[] {
    return this.#queue.teams.filter((team) => this.#queue.heldBy(team) >= this.#limits.capacityOfTeam);
  }

  /** Acquires the amount, runs `work`, and releases the amount. */
  async use<T>(amount: number, work: () => Promise<T>, options: TeamOptions = {}): Promise<T> {
    using _ = await this.acquire(amount, options);
    return await work();
  }
}
