/** The part of the admin API about a system clock that the store doubts. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';

/** Two dates that are far apart. New objects get the later one. Only the earlier one ends lifetimes and retention. */
export type UnconfirmedDate = {
  /** The time on the system clock. */
  readonly systemMs: number;
  /** The last date that the store has accepted, plus the time that it has run since. */
  readonly countedMs: number;
  /** False if too few nodes run or agree to speak for the site. More nodes may then settle the question. */
  readonly isMajority: boolean;
};

export type DateService = {
  /**
   * Makes the whole site accept the system clock, so that everything expires which is due by that clock. `date` is
   * today's date as `YYYY-MM-DD`. Rejects with `precondition_failed` if the clock of the node that is called has
   * another date, or is far from the clocks of the other nodes.
   */
  confirmDate(input: { readonly date: string }, options?: CallOptions): Promise<{ readonly wasUnconfirmed: boolean }>;
};
