/**
 * Gives up a node that stays down, so that its copies are restored on the other nodes.
 *
 * 1. Every node counts for how long each other node has been down, so that the count survives a change of coordinator.
 * 2. When the time is up, the coordinator checks that the site is better off without the node. Many nodes that are down
 *    at once usually come back, and repairing around them would only fill and slow down the rest.
 * 3. It marks all disks of the node as lost, in one layout change. The repair jobs of all nodes do the rest.
 *
 * If the node returns, it takes its disks back (maintenance/take-back.ts).
 */

import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { counted } from '../../base/text/counted.ts';
import type { Absence } from '../../contracts/admin/site-status.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { mostCopies } from '../layout/layout.ts';
import { classesInUse, planRemoval } from '../maintenance/removal-plan.ts';
import { asLost, stateOnReturn } from '../maintenance/volume-monitor.ts';
import { changeManyVolumes, type VolumeChange } from '../replica/change-volumes.ts';
import { whyCodesDoNotFit } from '../replica/core/code-fit.ts';
import { type Holdings, haveLastCopies, inClasses } from '../replica/core/may-fail.ts';
import { atCommit } from '../replica/holdings.ts';
import { HoldingsScan } from '../replica/holdings-scan.ts';
import { LayoutPlanner } from '../replica/layout-planner.ts';
import type { RegisteredVolume, VolumeRegistry } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';
import type { NodeDependencies } from './node-dependencies.ts';

export const defaultNodeLostAfterMs = 10 * 60_000;
export const lostNodesPauseMs = 1_000;
/** The checks that read volumes are repeated this often while one of them fails. */
const recheckMs = 15_000;
const lastCopiesError = new CopysetError('precondition_failed', 'it may have the last copy of some data');

/** The disks of each node, in any state. Volumes in storage engines do not fail with a node. */
export function disksByNode(registry: VolumeRegistry): Map<string, RegisteredVolume[]> {
  const disks = registry.all().filter(({ entry, node }) => node !== undefined && !isUrl(entry.path));
  return Map.groupBy(disks, ({ node = '' }) => node);
}

export type NodeCounts = {
  /** The most copies that a bucket has. */
  readonly copies: number;
  /** The nodes and storage engines that are up and can store copies. */
  readonly remaining: number;
  /** How many of those are storage engines. */
  readonly engines?: number;
  /** The nodes with disks that are down. Those that were given up count until an operator forgets them. */
  readonly down: number;
  /** Why the disks that are up are too few for an erasure code. */
  readonly ofCodes?: string | undefined;
};

/** Returns the end of a sentence that says why no node may be given up, if there is a reason. */
export function whyNodeIsKept({ copies, remaining, engines = 0, down, ofCodes }: NodeCounts): string | undefined {
  if (ofCodes !== undefined) return ofCodes;
  if (remaining < copies) return `${counted(remaining, 'node is', 'nodes are')} too few for ${copies} copies`;
  return 4 * down > remaining - engines + down ? 'more than a quarter of the nodes are down' : undefined;
}

type Dependencies = Pick<NodeDependencies, 'membership' | 'log' | 'clock'> & { readonly storage: Storage };
type Watched = {
  readonly sinceMs: number;
  downMs: number;
  reason?: string | undefined;
  failedCheck?: { atMs: number; reason: string };
};
type Evidence = {
  readonly ids: readonly VolumeId[];
  readonly classes: ReadonlySet<number>;
  readonly holdings: Holdings;
};

export class LostNodes {
  readonly #deps: Dependencies;
  readonly #holdings: HoldingsScan;
  readonly #lostAfterMs: number;
  /** The nodes that are down and whose disks still have partitions, each with the time for which it has been down. */
  #watched = new Map<string, Watched>();
  #lastRoundMs: number;

  constructor(deps: Dependencies, lostAfterMs: number) {
    this.#deps = deps;
    this.#holdings = new HoldingsScan(deps.storage);
    this.#lostAfterMs = lostAfterMs;
    this.#lastRoundMs = deps.clock.monotonicMs();
  }

  /** The nodes that are down and have not been given up. Only the coordinator knows the reasons. */
  get absences(): Absence[] {
    return [...this.#watched].map(([node, { downMs, reason }]) =>
      reason === undefined ? { node, lostInMs: Math.max(0, this.#lostAfterMs - downMs) } : { node, obstacle: reason },
    );
  }

  async round(call: CallOptions): Promise<void> {
    const { storage, membership, clock } = this.#deps;
    // Time in which this node was paused or cut off from the catalog does not count.
    const passedMs = Math.min(2 * lostNodesPauseMs, clock.monotonicMs() - this.#lastRoundMs);
    this.#lastRoundMs = clock.monotonicMs();
    if (membership.lease.problem !== undefined) return;
    const up = new Set(membership.nodes.flatMap(({ name, isLive }) => (isLive ? name : [])));
    const down = [...disksByNode(storage.registry)].filter(([name]) => !up.has(name));
    const awaited = down.filter(([, disks]) => disks.some((disk) => this.#hasPartitions(disk)));
    const fresh = { sinceMs: this.#lastRoundMs, downMs: -passedMs };
    this.#watched = new Map(awaited.map(([name]) => [name, this.#watched.get(name) ?? { ...fresh }]));
    for (const watched of this.#watched.values()) watched.downMs += passedMs;
    if (awaited.length === 0 || membership.coordinator !== membership.name) return;
    const classes = await classesInUse(storage, call);
    const layouts = await Promise.all([...classes].map((classId) => storage.layouts.current(classId, call)));
    const usable = storage.registry.all().filter(({ entry, isOffline }) => entry.state === 'active' && !isOffline);
    const countNodes = (volumes: readonly RegisteredVolume[]) =>
      new Set(volumes.map(({ entry }) => storage.registry.nodeOf?.(entry.id))).size;
    const counts = {
      copies: mostCopies(layouts),
      ofCodes: whyCodesDoNotFit(layouts, {
        before: storage.registry.all().map(({ entry }) => entry),
        after: usable.map(({ entry }) => entry),
        crowding: 'any',
      }),
      remaining: countNodes(usable),
      engines: countNodes(usable) - countNodes(usable.filter(({ entry }) => !isUrl(entry.path))),
      down: down.filter(([, disks]) => disks.some((disk) => this.#isMissed(disk))).length,
    };
    for (const [name, disks] of awaited) await this.#judge(name, disks, { counts, classes }, call);
  }

  async #judge(
    name: string,
    disks: readonly RegisteredVolume[],
    { counts, classes }: { readonly counts: NodeCounts; readonly classes: ReadonlySet<number> },
    call: CallOptions,
  ): Promise<void> {
    const { membership, clock } = this.#deps;
    const watched = this.#watched.get(name) as Watched;
    const isInMaintenance = membership.nodes.some((node) => node.name === name && node.isInMaintenance);
    watched.reason = isInMaintenance ? 'it is in maintenance' : whyNodeIsKept(counts);
    if (watched.reason !== undefined || watched.downMs < this.#lostAfterMs) return;
    watched.reason = watched.failedCheck?.reason;
    if (watched.failedCheck !== undefined && clock.monotonicMs() - watched.failedCheck.atMs < recheckMs) return;
    const isRepeated = watched.failedCheck !== undefined;
    const holdings = await this.#holdings.poll({ ...call, sinceMs: watched.sinceMs, isRepeated });
    if (holdings === undefined) return;
    const ids = disks.map(({ entry }) => entry.id);
    const reason = await this.#giveUp(name, { ids, classes, holdings }, call);
    watched.reason = reason;
    if (reason !== undefined) watched.failedCheck = { atMs: clock.monotonicMs(), reason };
  }

  /**
   * Marks the node's disks as lost, unless it has returned. Returns the reason if the site cannot do without the node.
   */
  async #giveUp(node: string, { ids, classes, holdings }: Evidence, call: CallOptions): Promise<string | undefined> {
    const { storage, membership, log } = this.#deps;
    assert(node !== membership.name, 'a node never gives up itself');
    const planning = { ...call, planner: new LayoutPlanner() };
    if ((await planRemoval(storage, ids, planning)).overfull.length > 0)
      return 'the other nodes lack the space for its data';
    const { nodes } = await membership.refresh(call);
    if (nodes.some(({ name, isLive, isInMaintenance }) => name === node && (isLive || isInMaintenance)))
      return undefined;
    const change: VolumeChange = (volumes, layouts) => {
      const holding = volumes.filter(
        ({ id, state }) => ids.includes(id) && (state === 'active' || state === 'draining'),
      );
      const leaving = holding.map(({ id }) => id);
      // The layouts of the scan count too, because a move that has ended since may have added to the queue.
      for (const held of [holdings, atCommit(holdings, volumes, layouts)])
        if (haveLastCopies(inClasses(held, classes), leaving)) throw lastCopiesError;
      return this.#isUp(node) ? [] : holding.map(asLost);
    };
    try {
      await changeManyVolumes(storage.repair.kv, change, planning);
    } catch (error) {
      if (error === lastCopiesError) return lastCopiesError.message;
      throw error;
    }
    const isGivenUp = ids.every((id) => storage.registry.get(id)?.entry.state !== 'active');
    if (isGivenUp) log.error('Node lost. Re-replicating its blocks to the other nodes.', { node });
    return undefined;
  }

  #isUp(name: string): boolean {
    return this.#deps.membership.nodes.some((node) => node.name === name && node.isLive);
  }

  /** Whether the site would use the disk if its node were up. A disk that an operator took out does not count. */
  #isMissed(disk: RegisteredVolume): boolean {
    return this.#hasPartitions(disk) || stateOnReturn(disk.entry) === 'active';
  }

  #hasPartitions({ entry: { id, state } }: RegisteredVolume): boolean {
    if (state !== 'draining') return state === 'active';
    const layouts = this.#deps.storage.layouts.allCached();
    return layouts.some(({ moving }) => moving.values().some((previous) => previous.includes(id)));
  }
}
