/** Counts the requests of each team, for the metrics and for `status`. A request is counted when it ends. */
import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import type { Clock } from '../../base/clock.ts';
import type { Counter, Metrics } from '../../base/observe/metrics/metrics.ts';
import { anonymousTeam } from '../../base/teams/team.ts';
import { isTenant } from '../../base/teams/thread-time.ts';
import { sumByTeam, type TeamUsage } from '../../contracts/admin/teams.ts';

/** Further teams are counted as `other`, which bounds the number of series. Anonymous requests take no name away. */
const maxNamedTeams = 200;

const windowSeconds = 60;

type Ended = Pick<RequestRecord, 'team' | 'delayMs' | 'code' | 'isRefusedThere' | 'sentBytes' | 'receivedBytes'>;

/** The usage of a team in one second of the monotonic clock. */
type Slot = { -readonly [Field in keyof TeamUsage]: TeamUsage[Field] } & { readonly second: number };

type Series = ReturnType<ReturnType<typeof defineCounters>>;

/** `slots` is a ring with one place for each second of the window. */
type Account = { readonly team: string; readonly series: Series; readonly slots: Map<number, Slot> };

export class TeamMeter {
  readonly #clock: Clock;
  readonly #seriesOf: (team: string) => Series;
  readonly #threadSeconds: Counter;
  readonly #accounts = new Map<string, Account>();

  constructor(metrics: Metrics, clock: Clock) {
    this.#clock = clock;
    this.#seriesOf = defineCounters(metrics);
    this.#threadSeconds = metrics.counter(
      'copyset_team_thread_seconds_total',
      'Measured time in the main and data threads.',
    );
    this.#open(anonymousTeam);
  }

  add({ team = anonymousTeam, delayMs = 0, code, isRefusedThere, sentBytes, receivedBytes }: Ended): void {
    const account = this.#accountOf(team);
    const refused = code === 'SlowDown' || isRefusedThere === true ? 1 : 0;
    const { series } = account;
    series.requests.add();
    series.sent.add(sentBytes);
    series.received.add(receivedBytes);
    series.delay.add(delayMs / 1000);
    series.refused.add(refused);
    const slot = this.#currentSlot(account);
    slot.requests += 1;
    slot.sentBytes += sentBytes;
    slot.receivedBytes += receivedBytes;
    slot.delayed += delayMs > 0 ? 1 : 0;
    slot.refused += refused;
  }

  addThreadTime(team: string, ms: number): void {
    const account = isTenant(team) ? this.#accountOf(team) : undefined;
    this.#threadSeconds.with({ team: account?.team ?? team }).add(ms / 1000);
    if (account !== undefined) this.#currentSlot(account).threadMs += ms;
  }

  /** A team without a request in the last minute is left out, unless it has used a second of thread time. */
  lastMinute(): TeamUsage[] {
    const since = this.#second() - windowSeconds;
    const slots = this.#accounts.values().flatMap((account) => account.slots.values());
    const usages = sumByTeam(slots.filter(({ second }) => second > since).toArray());
    return usages.filter(({ requests, threadMs }) => requests > 0 || threadMs >= 1000);
  }

  #accountOf(team: string): Account {
    return this.#accounts.get(team) ?? this.#open(this.#accounts.size <= maxNamedTeams ? team : 'other');
  }

  #open(team: string): Account {
    // All series of a team appear together, although its time is reported later.
    this.#threadSeconds.with({ team });
    return this.#accounts.getOrInsertComputed(team, () => ({ team, series: this.#seriesOf(team), slots: new Map() }));
  }

  #second(): number {
    return Math.floor(this.#clock.monotonicMs() / 1000);
  }

  #currentSlot({ team, slots }: Account): Slot {
    const second = this.#second();
    const known = slots.get(second % windowSeconds);
    if (known?.second === second) return known;
    const fresh = { second, team, requests: 0, sentBytes: 0, receivedBytes: 0, threadMs: 0, delayed: 0, refused: 0 };
    slots.set(second % windowSeconds, fresh);
    return fresh;
  }
}

function defineCounters(metrics: Metrics) {
  const requests = metrics.counter('copyset_team_requests_total', 'Requests to the S3 API and the Hub, by team.');
  const sent = metrics.counter('copyset_team_sent_bytes_total', 'Sent bytes of response bodies.');
  const received = metrics.counter('copyset_team_received_bytes_total', 'Received bytes of request bodies.');
  const delay = metrics.counter('copyset_team_delay_seconds_total', 'Seconds of waiting for shares and limits.');
  const refused = metrics.counter('copyset_team_refused_total', 'Requests that were answered with SlowDown.');
  return (team: string) => ({
    requests: requests.with({ team }),
    sent: sent.with({ team }),
    received: received.with({ team }),
    delay: delay.with({ team }),
    refused: refused.with({ team }),
  });
}
