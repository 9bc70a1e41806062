/** Decides which nodes have been silent for so long that their leases may be ended. It does no I/O. */
import { heartbeatsPerLease, isSame, type LeaseEntries } from '../catalog/lease.ts';
import type { NodeState } from '../catalog/nodes.ts';

/** After this node could not reach the catalog, the others get this many more lease durations to reconnect. */
const graceLeases = 2;

export class SilenceDetector {
  readonly #leaseMs: number;
  /**
   * How long each node with a lease has been silent. The time is negative while a node has extra time to reconnect.
   * Invariant: the time is never more than has really passed since the node's `entries` were first read.
   */
  #watched = new Map<string, { readonly entries: LeaseEntries; readonly silentMs: number }>();
  /** When the previous read had returned. */
  #readAtMs: number | undefined;

  constructor(leaseMs: number) {
    this.#leaseMs = leaseMs;
  }

  /**
   * Takes the result of a read that returned at this monotonic time, and returns the nodes to expel.
   *
   * Only the time in which this node itself could read the catalog counts. So an outage of the catalog, or a pause of
   * this process, expels no node. The counted time is never more than the true time since a heartbeat was first seen.
   */
  observe(nodes: readonly NodeState[], nowMs: number): NodeState[] {
    const gapMs = nowMs - (this.#readAtMs ?? nowMs);
    const wasAway = gapMs > this.#leaseMs / 2;
    const countedMs = Math.min(gapMs, (1.5 * this.#leaseMs) / heartbeatsPerLease);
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
}
