/**
 * What a node knows about the other nodes of its site, and what it owes them. Each node holds a lease in the catalog
 * (catalog/lease.ts) and reads the leases of all nodes several times per lease duration. After each such round it does
 * three things:
 *
 * 1. It expels nodes that have been silent for a whole duration. Their commits fail from then on.
 * 2. If the settings have changed, it forgets what it has cached, and reports the change as `seen` in its heartbeat.
 *    The call that changed the settings returns only when every node with a lease has done so (cluster-kv.ts).
 * 3. If the garbage collector has raised a new barrier, it waits for the writes that it is running, and then records
 *    the barrier as `passed` in its lease. That also stops commits which are still on their way to the database.
 *
 * docs/design/nodes.md explains why this is safe.
 */

import { assert } from '../../base/assert.ts';
import { anySignal, type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { InFlight } from '../../base/async/promises.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Random } from '../../base/random.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { expulsion, heartbeatsPerLease, type Lease } from '../catalog/lease.ts';
import { type NodeState, readSiteState, type SiteState } from '../catalog/nodes.ts';
import { barrierKey, nodeKeys } from '../catalog/records/lease.ts';
import type { Kv, Revision } from '../kv/kv.ts';
import type { RunningWrites, WriteBarrier } from '../object/running-writes.ts';
import { coordinatorOf } from './assign-work.ts';
import { NodeClocks } from './clocks.ts';
import { barrierIdBytes, idOfBarrier, SeenBarriers } from './seen-barriers.ts';
import { SilenceDetector } from './silence.ts';

export type MembershipOptions = {
  readonly name: string;
  /** The catalog without the lease's checks, because a node that has lapsed must go on watching. */
  readonly kv: Kv;
  readonly lease: Lease;
  readonly leaseMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
};

/** `isDoubted` says that what this node has read before may be wrong, even if it looks newer than the catalog. */
export type SettingsChange = CallOptions & { readonly isDoubted: boolean };

/** The first pause between two reads while this node waits for the others. It doubles up to a tenth of a lease. */
const firstPollMs = 4;
/** A node that renews its lease but does not apply a change makes the change fail after this many lease durations. */
const maxWaitLeases = 8;
/**
 * Up to this many nodes read the leases twice per heartbeat, so that one of them soon notices a silent node. Among more
 * nodes, some node is always about to read, so each reads once per heartbeat.
 */
const maxEagerNodes = 8;

export class Membership {
  readonly name: string;
  readonly lease: Lease;
  readonly clocks: NodeClocks;
  readonly #options: MembershipOptions;
  readonly #silence: SilenceDetector;
  readonly #barriers = new SeenBarriers();
  readonly #stop = new AbortController();
  readonly #work = new InFlight();
  readonly #settingsListeners: ((change: SettingsChange) => Promise<void> | void)[] = [];
  readonly #roundListeners: (() => void)[] = [];
  #state: SiteState = { nodes: [], settings: undefined, barrier: undefined };
  /** The other nodes of `#state` that hold a lease, by their process ids. */
  #others: ReadonlyMap<string, NodeState> = new Map();
  /**
   * The owner of each volume, by the heartbeats in `#state`. Invariant: every owner is another node that holds a lease.
   */
  #owners: ReadonlyMap<VolumeId, NodeState> = new Map();
  /** The volumes that other nodes had open when their leases ended, each with the first of these nodes. */
  #formerOwners: ReadonlyMap<VolumeId, NodeState> = new Map();
  /** The end of the latest round. Invariant: rounds never overlap, because each begins after this promise. */
  #lastRound: Promise<unknown> = Promise.resolve();
  /** The round that has not begun yet, which new callers of `refresh` share. */
  #nextRound: Promise<SiteState> | undefined;
  /**
   * The revision of the settings that this node has applied. Invariant: it rises only after all listeners have applied
   * them, and falls only if the database has lost commits, or if it came from a damaged member.
   */
  #seen: Revision = 0;
  /** The value of `SiteState.doubtedTo` when the settings were last applied. */
  #doubtedTo: Revision | undefined;
  /** Whether `#pass` is running. Invariant: this node passes only one barrier at a time. */
  #isPassing = false;
  #hasReportedClock = false;
  /** The writes that a barrier waits for. There are none before the node has opened its storage. */
  writes: RunningWrites | undefined;
  /** Asks the other nodes to read the catalog now. It only saves time, so it may fail silently. */
  notifyOtherNodes: () => void = () => undefined;

  constructor(options: MembershipOptions) {
    this.name = options.name;
    this.lease = options.lease;
    this.clocks = new NodeClocks(options.name, options.clock);
    this.#options = options;
    this.#silence = new SilenceDetector(options.name, options.leaseMs);
    void this.#work.track(this.#watch());
  }

  /** All nodes as of the latest round, including this one and those that are down. */
  get nodes(): readonly NodeState[] {
    return this.#state.nodes;
  }

  /** The other nodes that hold a lease. */
  get otherNodes(): readonly NodeState[] {
    return [...this.#others.values()];
  }

  /** Whether the process is another node that holds a lease. */
  isOtherNode(process: string): boolean {
    return this.#others.has(process);
  }

  /** The node that runs the jobs which a site needs only once; see assign-work.ts. */
  get coordinator(): string | undefined {
    const name = coordinatorOf(this.nodes)?.name;
    // This node knows about its clock before its heartbeat tells the others.
    return name === this.name && this.clocks.vote.isWrong ? undefined : name;
  }

  /** The other node that has the volume open, if it holds a lease. */
  ownerOf(id: VolumeId): NodeState | undefined {
    return this.#owners.get(id);
  }

  /** Another node that is down, and that had the volume open when its lease ended. */
  formerOwnerOf(id: VolumeId): NodeState | undefined {
    return this.#formerOwners.get(id);
  }

  /** `apply` is called after every change of the settings, and must not change any itself. */
  onSettings(apply: (change: SettingsChange) => Promise<void> | void): void {
    this.#settingsListeners.push(apply);
  }

  /** `listener` is called whenever `nodes` was read again. */
  onRound(listener: () => void): void {
    this.#roundListeners.push(listener);
  }

  /** Runs a round that begins after this call. Calls at the same time share a round. */
  refresh({ signal }: CallOptions = {}): Promise<SiteState> {
    if (this.#nextRound === undefined) {
      this.#nextRound = this.#lastRound.then(() => {
        this.#nextRound = undefined;
        return this.#round();
      });
      this.#lastRound = this.#work.track(this.#nextRound.catch(throwIfBug));
    }
    return raceAbort(this.#nextRound, signal);
  }

  /** Waits until every node with a lease has applied the settings of this revision. Rejects with `timeout`. */
  async waitUntilSeen(revision: Revision, options: CallOptions = {}): Promise<void> {
    const { clock, leaseMs } = this.#options;
    using limit = deadline(clock, maxWaitLeases * leaseMs, 'waiting for all nodes to apply a change', options);
    await this.#waitForAll(
      (node) => (node.name === this.name ? this.#seen : (node.heartbeat.seen ?? 0)) >= revision,
      limit,
    );
  }

  /**
   * The barrier is passed when no write that any node is running now can commit any more. The wait rejects with
   * `conflict` if a failover of the database has lost the barrier, because no node would ever pass it.
   */
  async raiseBarrier(options: CallOptions = {}): Promise<WriteBarrier> {
    const value = this.#options.random.bytes(barrierIdBytes);
    const result = await this.lease.commit({ put: [{ key: barrierKey, value }], isEssential: true }, options);
    if (!result.committed) throw new CopysetError('bug', 'a commit without expectations has failed');
    const { revision } = result;
    const counts = this.#barriers.watch({ value, revision });
    const hasPassed = ({ lease: { passed } }: NodeState) => passed !== undefined && counts(passed);
    const isDone = (node: NodeState) => {
      if ((this.#state.barrier?.revision ?? 0) >= revision) return hasPassed(node);
      throw new CopysetError('conflict', "The catalog's database has lost recent changes; run the job again");
    };
    return {
      revision,
      passed: (call = {}) => this.#waitForAll(isDone, call),
      waitingFor: () => {
        const names = this.nodes.filter((node) => node.isLive && !hasPassed(node)).map(({ name }) => name);
        return names.length === 0 ? undefined : `running writes on ${names.join(', ')}`;
      },
    };
  }

  /** Stops watching. The lease is released separately. */
  async close(): Promise<void> {
    this.#stop.abort(new CopysetError('closed', 'the node is stopping'));
    await this.#work.settled();
  }

  async #waitForAll(isDone: (node: NodeState) => boolean, { signal }: CallOptions): Promise<void> {
    const { clock, leaseMs } = this.#options;
    this.notifyOtherNodes();
    for (let pauseMs = firstPollMs; ; pauseMs = Math.min(2 * pauseMs, leaseMs / 10)) {
      const { nodes } = await this.refresh({ signal });
      // The read may have come from a former primary of the database, unless this node's own lease is valid.
      if (this.lease.problem !== undefined) throw this.lease.problem;
      if (nodes.every((node) => !node.isLive || isDone(node))) return;
      await clock.sleep(pauseMs, { signal: anySignal(signal, this.#stop.signal) });
    }
  }

  async #watch(): Promise<void> {
    const { clock, leaseMs } = this.#options;
    const { signal } = this.#stop;
    while (!signal.aborted) {
      await this.refresh().catch(throwIfBug); // The lease lapses if the catalog does not answer for long.
      const readsPerHeartbeat = this.#others.size < maxEagerNodes ? 2 : 1;
      await clock.sleep(leaseMs / heartbeatsPerLease / readsPerHeartbeat, { signal }).catch(throwIfBug);
    }
  }

  async #round(): Promise<SiteState> {
    const { kv, clock } = this.#options;
    const call = { signal: this.#stop.signal };
    this.#barriers.beginRead();
    const state = await readSiteState(kv, { ...call, known: this.#state.nodes, isUrgent: true });
    this.#barriers.endRead(state);
    const silent = this.#silence.observe(state.nodes, clock.monotonicMs());
    this.#state = state;
    this.clocks.observe(state.nodes);
    this.#reportClock();
    const others = state.nodes.filter(({ name }) => name !== this.name);
    this.#others = new Map(others.filter(({ isLive }) => isLive).map((node) => [node.lease.process, node]));
    this.#owners = byVolume(this.#others.values());
    this.#formerOwners = byVolume(others.filter(({ isLive }) => !isLive).reverse());
    for (const listener of this.#roundListeners) listener();
    this.#passIfBehind(state);
    for (const node of silent) if (node.name !== this.name) await this.#expel(node, call);
    const settings = state.settings?.revision ?? 0;
    const isDoubted = state.doubtedTo !== this.#doubtedTo || settings < this.#seen;
    if (settings > this.#seen || isDoubted) {
      for (const apply of this.#settingsListeners) await apply({ ...call, isDoubted });
      assert(settings > this.#seen || isDoubted, 'no other round has applied settings meanwhile');
      this.#seen = settings;
      this.#doubtedTo = state.doubtedTo;
      void this.lease.report({ seen: settings });
    }
    return state;
  }

  #reportClock(): void {
    const { isWrong } = this.clocks.vote;
    if (isWrong === this.#hasReportedClock || (isWrong && !this.clocks.isSettled)) return;
    this.#hasReportedClock = isWrong;
    void this.lease.report({ hasWrongClock: isWrong });
    const { log } = this.#options;
    const skewMs = this.clocks.skewMsOf(this.name);
    if (isWrong) log.error("This node's clock is far from those of the other nodes. Correct it.", { skewMs });
    else log.info("This node's clock agrees with the site again.");
  }

  async #expel({ name, entries, isLive }: NodeState, call: CallOptions): Promise<void> {
    assert(isLive && name !== this.name, 'a node expels only other nodes that hold a lease');
    const { committed } = await this.lease.commit(expulsion(nodeKeys(name), entries), call);
    if (!committed) return;
    this.#options.log.warn('A node has stopped answering. The site continues without it.', { node: name });
    this.notifyOtherNodes();
    this.refresh().catch(throwIfBug);
  }

  /** The catalog says which barrier this node has passed, because a failover of the database can lose that commit. */
  #passIfBehind({ nodes, barrier }: SiteState): void {
    const self = nodes.find(({ name }) => name === this.name);
    if (self === undefined || barrier === undefined || this.#isPassing) return;
    // After a stale read, the node would give its lease an earlier record again, which late commits still expect.
    if (!this.lease.hasRecord(self.entries.lease.value)) return;
    if (self.lease.passed !== idOfBarrier(barrier)) void this.#work.track(this.#pass(idOfBarrier(barrier)));
  }

  /**
   * Waits for the running writes, and then records the barrier in the lease. A write that is not in the snapshot begins
   * after the barrier was read, so it sees the trash as of the barrier.
   */
  async #pass(barrierId: number): Promise<void> {
    const call = { signal: this.#stop.signal };
    this.#isPassing = true;
    try {
      await this.writes?.snapshot().ended(call);
      await this.lease.rewrite({ passed: barrierId }, call);
    } catch (error) {
      throwIfBug(error); // The next round tries again.
    } finally {
      this.#isPassing = false;
    }
  }
}

/** If several nodes list a volume, the last one counts. */
function byVolume(nodes: Iterable<NodeState>): Map<VolumeId, NodeState> {
  const found = new Map<VolumeId, NodeState>();
  for (const node of nodes) for (const id of node.heartbeat.volumes ?? []) found.set(id, node);
  return found;
}
