/**
 * Delivers the events of one webhook, at least once. Each team has its own part of the queue, and its own pauses:
 *
 * 1. It reads a page of the oldest events.
 * 2. It sends them, several at a time. The events of one object are sent one after the other.
 * 3. It deletes those that the receiver has accepted. The beginning of the queue is thus the durable cursor.
 *
 * If the receiver is down, the same page is sent again after a pause. If it refuses single events, they stay in the
 * queue and are passed over until their next attempt, so that they cannot hold up the others. Two nodes may deliver at
 * the same time, which only causes duplicates.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { hex, successor } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { sha256 } from '../../base/hash/hash.ts';
import type { RoundControl } from '../../base/jobs/runner.ts';
import { runTeamTasks } from '../../base/jobs/team-tasks.ts';
import { TeamSemaphore } from '../../base/teams/team-semaphore.ts';
import { eventCodec, eventsFor, eventsOfTeam } from '../../store/catalog/records/event.ts';
import { namesIn } from '../../store/catalog/stored.ts';
import type { Entry, Kv } from '../../store/kv/kv.ts';
import { eventMessage, type Sender } from './message.ts';
import type { Failure, Webhook } from './webhook.ts';

export type DeliveryDependencies = {
  readonly kv: Kv;
  readonly clock: Clock;
  readonly name: string;
  readonly webhook: Webhook;
  readonly sender: () => Sender;
};

/** One commit can delete this many events. */
const pageSize = 96;
const maxParallel = 16;
/** A team whose events the receiver answers slowly leaves half of the requests to the others. */
const requests = { capacity: 2 * maxParallel, capacityOfTeam: maxParallel, maxWaitersOfTeam: maxParallel };
export const pollMs = 100;
const minPauseMs = 250;
const maxPauseMs = 30_000;

export class Delivery {
  readonly #deps: DeliveryDependencies;
  readonly #permits = new TeamSemaphore('events', requests);
  /** The teams that have waiting events. */
  #teams = new Map<string, TeamDelivery>();

  constructor(deps: DeliveryDependencies) {
    this.#deps = deps;
  }

  /** Why events are left in the queue. */
  get error(): string | undefined {
    return this.#teams.values().find(({ error }) => error !== undefined)?.error;
  }

  round(call: CallOptions, control: RoundControl): Promise<void> {
    const { kv, clock, name } = this.#deps;
    const deliver = async (delivery: TeamDelivery) => {
      while (control.mayContinue() && (await delivery.sendPage(call))) control.noteProgress();
    };
    const deliveryOf = (team: string) =>
      this.#teams.get(team) ?? new TeamDelivery({ ...this.#deps, team, permits: this.#permits });
    const findTasks = async () => {
      this.#teams = new Map((await namesIn(kv, eventsFor(name), call)).map((team) => [team, deliveryOf(team)]));
      return [...this.#teams].map(([team, delivery]) => ({ team, run: () => deliver(delivery) }));
    };
    // The teams get a permit for each request instead, so that one which pauses after a failure holds nothing.
    const teamsAtOnce = Number.POSITIVE_INFINITY;
    return runTeamTasks({ clock, findTasks, pauseMs: pollMs, teamsAtOnce }, { ...call, ...control });
  }
}

type TeamDependencies = DeliveryDependencies & { readonly team: string; readonly permits: TeamSemaphore };

class TeamDelivery {
  /** Why events are left in the queue. */
  error: string | undefined;
  readonly #deps: TeamDependencies;
  /** Set while refused events are passed over: where to continue, and when to return to the beginning. */
  #skip: { from: Uint8Array; readonly untilMs: number } | undefined;
  /** The number of pages in a row of which nothing was accepted, and of passes in a row that have left events. */
  #failedPages = 0;
  #failedPasses = 0;

  constructor(deps: TeamDependencies) {
    this.#deps = deps;
  }

  /** Sends one page, and waits if that has failed. Resolves with true if there is more to do at once. */
  async sendPage(options: CallOptions): Promise<boolean> {
    const { kv, clock, name, team } = this.#deps;
    const { from, to } = eventsOfTeam({ webhook: name, team });
    const { entries, more } = await kv.range({ from: this.#skip?.from ?? from, to, limit: pageSize }, options);
    const { accepted, failure } = await this.#sendAll(entries, options);
    if (accepted.length > 0) await kv.commit({ delete: accepted }, options);
    const last = entries.at(-1);
    if (failure !== undefined) this.error = failure.reason;
    else if (this.#skip === undefined) {
      this.error = undefined;
      this.#failedPasses = 0;
    }
    if (last !== undefined && failure?.isDown !== true && (failure !== undefined || this.#skip !== undefined)) {
      const untilMs = this.#skip?.untilMs ?? clock.monotonicMs() + pauseMs(this.#failedPasses++);
      this.#skip = { from: successor(last.key), untilMs };
    }
    if (accepted.length > 0) this.#failedPages = 0;
    else if (failure?.isDown === true || more) await clock.sleep(pauseMs(this.#failedPages++), options);
    if (!more && this.#skip !== undefined && clock.monotonicMs() >= this.#skip.untilMs) this.#skip = undefined;
    return more;
  }

  async #sendAll(entries: readonly Entry[], options: CallOptions) {
    const { webhook, sender, permits } = this.#deps;
    const events = entries.map((entry) => ({ ...entry, record: eventCodec.decode(entry.value) }));
    const byObject = Map.groupBy(events, ({ record }) => `${record.bucket}/${record.key}`);
    const accepted: Uint8Array[] = [];
    let failure: Failure | undefined;
    await mapBounded([...byObject.values()], maxParallel, async (ofObject) => {
      for (const { key, value, record } of ofObject) {
        using _ = await permits.acquire(1, options);
        if (failure?.isDown === true) return;
        const id = `evt_${hex(sha256(value)).slice(0, 32)}`;
        const failed = await webhook.send(id, eventMessage(record, sender()), options);
        if (failed === undefined) accepted.push(key);
        else if (failure === undefined || failed.isDown) failure = failed;
      }
    });
    return { accepted, failure };
  }
}

function pauseMs(failures: number): number {
  return Math.min(maxPauseMs, minPauseMs * 2 ** failures);
}
