/** Decides which nodes have been silent for so long that their leases may be ended. It does no I/O. */
import { heartbeatsPerLease, isSame, type LeaseEntries } from '../catalog/lease.ts';
import type { NodeState } from '../catalog/nodes.ts';

/** After this node could not reach the catalog, the others get this many more lease durations to reconnect. */
const graceLeases = 2;

export class SilenceDetector {
  readonly #name: string;
  readonly #leaseMs: number;
  /**
   * How long each node with a lease has been silent. The time is negative while a node has extra time to reconnect.
   * Invariant: the time is never more than has really passed since the node's `entries` were first read.
   */
  #watched = new Map<string, { readonly entries: LeaseEntries; readonly silentMs: number }>();
  /** When the previous read had returned. */
  #readAtMs: number | undefined;
  /** When this node last saw a new heartbeat of its own. */
  #renewedAtMs = 0;

  /** `name` is the name of this node. */
  constructor(name: string, leaseMs: number) {
    this.#name = name;
    this.#leaseMs = leaseMs;
  }

  /**
   * Takes the result of a read that returned at this monotonic time, and returns the nodes to expel.
   *
   * Only the time in which this node itself could read the catalog and renew its lease counts. So an outage of the
   * catalog, a database that is slow to commit, or a pause of this process expels no node.
   *
   * The counted time is never more than the true time since a heartbeat was first seen.
   */
  observe(nodes: readonly NodeState[], nowMs: number): NodeState[] {
    const gapMs = nowMs - (this.#readAtMs ?? nowMs);
    const heartbeatMs = this.#leaseMs / heartbeatsPerLease;
    const ownSilenceMs = this.#ownSilenceMs(nodes, nowMs);
    const wasAway = gapMs > this.#leaseMs / 2 || ownSilenceMs >= this.#leaseMs;
    const countedMs = ownSilenceMs > 1.5 * heartbeatMs ? 0 : Math.min(gapMs, 1.5 * heartbeatMs);
    this.#readAtMs = nowMs;
    const live = nodes.filter(({ isLive }) => isLive);
    const silentMsOf = ({ name, entries }: NodeState) => {
      const before = this.#watched.get(name);
      if (wasAway) return -graceLeases * this.#leaseMs;
      return before !== undefined && isSame(before.entries, entries) ? before.silentMs + countedMs : 0;
    };
    this.#watched = new Map(live.map((node) => [node.name, { entries: node.entries, silentMs: silentMsOf(node) }]));
    return live.filter(({ name }) => (this.#watched.get(name)?.silentMs ?? 0) >= this.#leaseMs);
  }

  #ownSilenceMs(nodes: readonly NodeState[], nowMs: number): number {
    const [before, now] = [this.#watched.get(this.#name), nodes.find(({ name }) => name === this.#name)];
    if (now?.isLive && (before === undefined || !isSame(before.entries, now.entries))) this.#renewedAtMs = nowMs;
    return nowMs - this.#renewedAtMs;
  }
}
