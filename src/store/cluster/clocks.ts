/**
 * Compares the clocks of the nodes. Every heartbeat carries the time of its sender, so the comparison also works
 * between nodes that cannot call each other. It is exact to a few seconds, which is far less than clocks may differ.
 *
 * See docs/design/clocks.md.
 */
import { type Clock, maxNodeSkewMs } from '../../base/clock.ts';
import type { NodeState } from '../catalog/nodes.ts';
import type { Revision } from '../kv/kv.ts';
import type { ClockVote } from '../maintenance/store-date.ts';

function agree(leftMs: number, rightMs: number): boolean {
  return Math.abs(leftMs - rightMs) <= maxNodeSkewMs;
}

/**
 * Chooses the site's clock: the one that most others agree with. In a tie, as between two nodes, the date that the site
 * has counted decides. Time cannot have gone back, and an earlier clock removes less, so the earliest clock from that
 * date on wins. `timesMs` must not be empty.
 */
export function chooseSiteClock(timesMs: readonly number[], countedMs = Number.NEGATIVE_INFINITY): number {
  const sorted = timesMs.toSorted((left, right) => left - right);
  // The clocks that agree with one are its neighbors, from `first` to before `end`.
  let [first, end] = [0, 0];
  const support = sorted.map((timeMs) => {
    while (first < end && !agree(timeMs, sorted[first] as number)) first += 1;
    while (end < sorted.length && agree(timeMs, sorted[end] as number)) end += 1;
    return end - first;
  });
  const most = Math.max(...support);
  const best = sorted.filter((_, at) => support[at] === most);
  const possible = best.filter((timeMs) => timeMs >= countedMs - maxNodeSkewMs / 2);
  return possible.length > 0 ? Math.min(...possible) : Math.max(...best);
}

/** Clocks are kept as differences from this process's monotonic clock, so they stay right if its wall clock is set. */
type Reading = {
  readonly offsetMs: number;
  readonly revision: Revision | undefined;
  /** The first heartbeat that this node sees may be the last one of a node that crashed long ago. */
  readonly isRenewed: boolean;
};

type Verdict = ClockVote & { readonly ownOffsetMs: number; readonly siteOffsetMs: number };

/** A smaller step of this node's clock waits for the next round. */
const noticedStepMs = 1_000;
/** After a longer gap between two reads, as in an outage of the catalog, a new heartbeat may be too old to be used. */
const maxGapMs = 60_000;

export class NodeClocks {
  readonly #name: string;
  readonly #clock: Clock;
  /** The clocks of the other nodes that hold a lease. */
  #readings: ReadonlyMap<string, Reading> = new Map();
  #hasOthers = true;
  #observedMs = 0;
  #verdict: Verdict | undefined;
  /** Returns the date that the site has counted. It is unknown until the node has opened its storage. */
  countedMs: (() => number) | undefined;

  /** The wall clock of `clock` must follow the system time. */
  constructor(name: string, clock: Clock) {
    this.#name = name;
    this.#clock = clock;
  }

  /** Call this with the nodes as they were just read. A node that has reported no time has no vote. */
  observe(nodes: readonly NodeState[]): void {
    const nowMs = this.#clock.monotonicMs();
    const hasGap = nowMs - this.#observedMs > maxGapMs;
    this.#observedMs = nowMs;
    const others = nodes.filter(({ name }) => name !== this.#name);
    const read = ({ name, heartbeat: { wallMs = 0 }, entries }: NodeState): [string, Reading] => {
      const [last, revision] = [this.#readings.get(name), entries.heartbeat?.revision];
      if (last !== undefined && (last.revision === revision || hasGap)) return [name, { ...last, revision }];
      return [name, { offsetMs: wallMs - nowMs, revision, isRenewed: last !== undefined }];
    };
    const voters = others.filter(({ isLive, heartbeat }) => isLive && heartbeat.wallMs !== undefined);
    this.#readings = new Map(voters.map(read));
    this.#hasOthers = others.length > 0;
    this.#verdict = undefined;
  }

  /** Follows a step of this node's clock at once. */
  get vote(): ClockVote {
    return this.#judge();
  }

  /** False while the vote may rest on an old heartbeat, or on a tie that the counted date has yet to decide. */
  get isSettled(): boolean {
    return this.countedMs !== undefined && this.#readings.values().every(({ isRenewed }) => isRenewed);
  }

  /** How far a node's clock is ahead of the site's; negative if it is behind, and undefined if that is unknown. */
  skewMsOf(name: string): number | undefined {
    const { ownOffsetMs, siteOffsetMs } = this.#judge();
    const offsetMs = name === this.#name ? ownOffsetMs : this.#readings.get(name)?.offsetMs;
    return offsetMs === undefined ? undefined : Math.round(offsetMs - siteOffsetMs);
  }

  isWrong(name: string): boolean {
    return !agree(this.skewMsOf(name) ?? 0, 0);
  }

  #judge(): Verdict {
    const nowMs = this.#clock.monotonicMs();
    const ownOffsetMs = this.#clock.wallMs() - nowMs;
    const last = this.#verdict;
    if (last !== undefined && Math.abs(ownOffsetMs - last.ownOffsetMs) < noticedStepMs) return last;
    const offsets = [ownOffsetMs, ...this.#readings.values().map(({ offsetMs }) => offsetMs)];
    const siteOffsetMs = chooseSiteClock(offsets, this.countedMs && this.countedMs() - nowMs);
    const agreeing = offsets.filter((offsetMs) => agree(offsetMs, siteOffsetMs)).length;
    // A single clock does not speak for nodes that are down or report no time.
    const isMajority = !this.#hasOthers || (agreeing > 1 && 2 * agreeing > offsets.length);
    this.#verdict = { ownOffsetMs, siteOffsetMs, agreeing, isMajority, isWrong: !agree(ownOffsetMs, siteOffsetMs) };
    return this.#verdict;
  }
}
