/**
 * Places that clients can keep for as long as they like, so that waiting for one makes no sense. A team gets another
 * only while it has fewer than are free. Alone it gets half, and the next team gets half of the rest.
 */

import type { Permit } from '../async/semaphore.ts';
import { CopysetError } from '../errors.ts';
import { TeamQueue } from './team-queue.ts';

export class TeamPlaces {
  readonly #name: string;
  readonly #capacity: number;
  readonly #taken = new TeamQueue(() => true);

  /** `name` says in the plural what takes the places. It appears in errors. */
  constructor(name: string, capacity: number) {
    this.#name = name;
    this.#capacity = capacity;
  }

  /** The teams that hold places and would get no more. */
  get fullTeams(): string[] {
    return this.#taken.teams.filter((team) => this.#isFull(team));
  }

  /** Throws `busy` if the team has its share. */
  take(team: string): Permit {
    if (this.#isFull(team))
      throw new CopysetError('busy', `too many ${this.#name} are running; send fewer requests at a time`);
    return this.takeAnyway(team);
  }

  /** Returns undefined if the team has its share. */
  tryTake(team: string): Permit | undefined {
    return this.#isFull(team) ? undefined : this.takeAnyway(team);
  }

  /** Counts work that has begun already. */
  takeAnyway(team: string): Permit {
    this.#taken.add(team, 1);
    return this.#taken.permitFor(team, 1);
  }

  #isFull(team: string): boolean {
    return this.#taken.heldBy(team) >= this.#capacity - this.#taken.held;
  }
}
