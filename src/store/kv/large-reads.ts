/**
 * Lets only a few large reads run at a time. More would not finish sooner, but would reach the database's timeout
 * together, and their answers would hold the thread. Teams are served fairly, and the server's own work is one more
 * team.
 */
import { type CallOptions, LinkedAbort, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { currentTeam } from '../../base/teams/current-team.ts';
import { TeamQueue } from '../../base/teams/team-queue.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import { isLargeRead, type Kv, type RangeQuery, type RangeResult } from './kv.ts';

/** A read counts with its limit, within these bounds. */
const [minEntries, pageEntries] = [128, 1024];
const pagesAtOnce = 4;
/** After a read that took this long, only one page runs at a time, because all nodes share the database. */
const slowReadMs = 500;
const maxWaitMs = 20_000;
const maxWaitersOfTeam = 10_000;

/** Returns a view of the store whose large reads wait for a permit. They reject with `busy` if they get none. */
export function withQueuedReads(kv: Kv, clock: Clock): Wrapper<Kv> {
  const reads = new LargeReads(kv, clock);
  return {
    range: (query, options) => (isLargeRead(query) ? reads.run(query, options) : kv.range(query, options)),
    limits: kv.limits,
    // These calls are small, or only background jobs make them.
    get: kv.get.bind(kv),
    commit: kv.commit.bind(kv),
    changes: kv.changes.bind(kv),
    trim: kv.trim.bind(kv),
    verify: kv.verify.bind(kv),
    confirmReads: kv.confirmReads.bind(kv),
    status: kv.status.bind(kv),
    close: kv.close.bind(kv),
  };
}

class LargeReads {
  readonly #kv: Kv;
  readonly #clock: Clock;
  readonly #queue: TeamQueue = new TeamQueue((team, entries) => this.#fits(team, entries));
  #pages = pagesAtOnce;

  constructor(kv: Kv, clock: Clock) {
    this.#kv = kv;
    this.#clock = clock;
  }

  async run(query: RangeQuery, { signal }: CallOptions = {}): Promise<RangeResult> {
    throwIfAborted(signal);
    const team = currentTeam();
    const entries = Math.min(Math.max(query.limit, minEntries), pageEntries);
    if (!this.#queue.tryTake(team, entries)) await this.#wait(team, entries, signal);
    const sinceMs = this.#clock.monotonicMs();
    // The database works on after an abort, so the read keeps its permit until it has ended.
    const reading = this.#kv.range(query).finally(() => {
      const isSlow = this.#clock.monotonicMs() - sinceMs >= slowReadMs;
      this.#pages = isSlow ? 1 : Math.min(this.#pages + 1, pagesAtOnce);
      this.#queue.release(team, entries);
    });
    const page = await raceAbort(reading, signal);
    // The caller is about to decode the page.
    const steps = new Steps(this.#clock);
    if (steps.isPauseDue()) await steps.pause({ signal });
    return page;
  }

  /**
   * There is extra capacity for each team's first read, because the running ones may wait for their team's next step.
   */
  #fits(team: string, entries: number): boolean {
    const pages = this.#queue.heldBy(team) === 0 ? 2 * this.#pages : this.#pages;
    return this.#queue.held + entries <= pages * pageEntries;
  }

  async #wait(team: string, entries: number, signal: AbortSignal | undefined): Promise<void> {
    if (this.#queue.waitersOf(team) >= maxWaitersOfTeam) throw overloaded();
    const cancel = this.#clock.timer(maxWaitMs, () => limit.abort(overloaded()));
    using limit = new LinkedAbort(signal, cancel);
    await this.#queue.take(team, entries, limit);
  }
}

function overloaded(): CopysetError {
  return new CopysetError('busy', 'too many large reads wait for the catalog; send fewer listings at a time');
}
