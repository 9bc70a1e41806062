/**
 * Decides which node owns each volume in a storage engine, such as S3 or HDFS. The owner keeps the volume's index and
 * does its writes and deletes.
 *
 * 1. A volume without an owner goes to the node that has the fewest. If that node does not take it, the next one may.
 * 2. A node that can reach a volume asks for it if the owner cannot, or if the owner has at least two more.
 * 3. A node that is cut off from the coordinator gives up its volumes, because the others cannot use them.
 *
 * While a volume changes hands, calls to it wait (roaming-volume.ts).
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { NodeState } from '../catalog/nodes.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { isBack } from '../maintenance/adopt.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import type { Volume } from '../volume/volume.ts';
import { eligibleEngineOwners, planOpeningOrder } from './assign-work.ts';
import { type HandOverRequest, handOverCall } from './node-calls.ts';
import type { NodeDependencies } from './node-dependencies.ts';
import { roamingVolume } from './roaming-volume.ts';

export type Ownership = {
  /** The volume on this node or on its owner; undefined if no node has it open. */
  current(id: VolumeId): Volume | undefined;
  release(id: VolumeId): Promise<void>;
  onChange(): void;
};

/**
 * The following times are in lease durations. Each place in the opening order has this long before the next may try.
 */
const leasesPerPlace = 1;
/** All nodes beyond this place in the opening order share it. */
const lastPlace = 3;
/** An owner gives up a volume that it has not reached for this long. */
const unreachableLeases = 0.75;
/** The coordinator may be about to be expelled, so a node waits this long before it counts itself as cut off. */
const cutOffLeases = 2;
/** Calls stop waiting for a volume that has been offline for this long, because its engine is probably down. */
const patienceLeases = 4;
/** A new owner must list the volume before it can serve it. A larger volume is not moved just to balance the load. */
const maxBlocksToBalance = 20_000;
/** Neither is a volume in a slow engine, because opening it takes about 25 requests, for which clients would wait. */
const maxCheckMsToBalance = 400;

/** Remembers since when each of some conditions has been true. */
class Durations<Key> {
  #since = new Map<Key, number>();

  /** `keys` are the conditions that are true now. */
  observe(keys: readonly Key[], nowMs: number): void {
    this.#since = new Map(keys.map((key) => [key, this.#since.get(key) ?? nowMs]));
  }

  /** Negative if the condition is not true. */
  of(key: Key, nowMs: number): number {
    return nowMs - (this.#since.get(key) ?? Number.POSITIVE_INFINITY);
  }
}

export class EngineVolumes {
  readonly #deps: NodeDependencies;
  readonly #ownership: Ownership;
  readonly #volumes = new Map<VolumeId, Volume>();
  readonly #unowned = new Durations<VolumeId>();
  readonly #offline = new Durations<VolumeId>();
  /** The volumes that are open on this node, but do not answer. */
  readonly #unreachable = new Durations<VolumeId>();
  readonly #cutOff = new Durations<string>();
  #order: ReadonlyMap<VolumeId, readonly string[]> = new Map();
  /**
   * The volumes that were handed to this node. It may open them regardless of the opening order. Invariant: after
   * `update`, the set has no volume that this node holds.
   */
  readonly #granted = new Set<VolumeId>();
  /** When this node last handed over each volume. It does not take such a volume back at once. */
  readonly #givenAtMs = new Map<VolumeId, number>();

  constructor(deps: NodeDependencies, ownership: Ownership) {
    this.#deps = deps;
    this.#ownership = ownership;
  }

  /** The volume as this node calls it while it does not own it. */
  volume({ entry }: RegisteredVolume): Volume {
    const { id } = entry;
    const { clock, leaseMs } = this.#deps;
    const isWorthWaiting = () => this.#leasesOf(this.#offline, id) < patienceLeases;
    const current = () => this.#ownership.current(id);
    return this.#volumes.getOrInsertComputed(id, () => roamingVolume({ id, current, isWorthWaiting, clock, leaseMs }));
  }

  /** Whether this node may try to open a volume that has no owner. */
  mayOpen({ id, state }: VolumeEntry): boolean {
    const { membership, clock, leaseMs } = this.#deps;
    if (state === 'lost' || state === 'retired' || this.#granted.has(id)) return true;
    if (clock.monotonicMs() - (this.#givenAtMs.get(id) ?? Number.NEGATIVE_INFINITY) < leasesPerPlace * leaseMs)
      return false;
    const place = this.#order.get(id)?.indexOf(membership.name) ?? -1;
    return place >= 0 && this.#leasesOf(this.#unowned, id) >= Math.min(place, lastPlace) * leasesPerPlace;
  }

  /** Call this whenever the heartbeats were read. */
  update(): void {
    const { membership, directory, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const all = this.#inUse();
    const held = new Set(directory.held);
    const ids = all.map(({ entry }) => entry.id);
    const unowned = ids.filter((id) => !held.has(id) && membership.ownerOf(id) === undefined);
    const hasNewOrphans = unowned.some((id) => !this.#order.has(id));
    const candidates = eligibleEngineOwners(membership.nodes);
    this.#unowned.observe(unowned, nowMs);
    this.#offline.observe(
      all.flatMap(({ entry, isOffline }) => (isOffline ? entry.id : [])),
      nowMs,
    );
    this.#unreachable.observe(
      all.flatMap(({ entry, isOffline, isOnOtherNode }) => (isOffline && !isOnOtherNode ? entry.id : [])),
      nowMs,
    );
    this.#cutOff.observe(candidates.some(({ name }) => name === membership.name) ? [] : [membership.name], nowMs);
    const openers = unowned.length === 0 ? [] : candidates;
    this.#order = planOpeningOrder(new Map(openers.map((node) => [node.name, this.#loadOf(node)])), unowned);
    for (const id of held) this.#granted.delete(id);
    if (hasNewOrphans) this.#ownership.onChange();
  }

  /** Steps 2 and 3. Call this about once per second. */
  async round(call: CallOptions): Promise<void> {
    const { membership, directory, connections, clock, leaseMs, log } = this.#deps;
    const cutOffFor = this.#leasesOf(this.#cutOff, membership.name);
    if (cutOffFor >= cutOffLeases && membership.lease.problem === undefined) {
      for (const id of this.#own()) {
        log.warn('Other nodes cannot reach this one, so it gives up a volume.', { volume: id });
        await this.#ownership.release(id);
      }
    }
    if (cutOffFor >= 0 || membership.lease.problem !== undefined) return;
    for (const { entry, volume, isOffline } of this.#wanted()) {
      const owner = membership.ownerOf(entry.id);
      if (owner === undefined || !(await isBack(directory, entry).catch(() => false))) continue;
      const request = { volume: entry.id, load: this.#own().length };
      if ((await connections.ask(owner, handOverCall, request, call)) !== true) {
        // The volume may have become too large to be moved. A check tells this node its number of blocks.
        using limit = deadline(clock, leaseMs / 2, 'the check of a volume', call);
        if (!isOffline) await volume?.check(limit).catch(throwIfBug);
        continue;
      }
      this.#granted.add(entry.id);
      await membership.refresh(call);
      this.#ownership.onChange();
    }
  }

  /** Answers another node's request for a volume. Resolves with true when the volume was given up. */
  async handOver({ volume: id, load }: HandOverRequest): Promise<boolean> {
    const { storage, directory, membership, clock, log } = this.#deps;
    const own = this.#own();
    const volume = directory.volume(id);
    if (volume === undefined || !own.includes(id)) return false;
    const isUnreachable = this.#leasesOf(this.#unreachable, id) >= unreachableLeases;
    const isCalm = this.#inUse().every(({ entry }) => !storage.registry.isOffline(entry.id));
    const isQuick = (storage.registry.get(id)?.checkMs ?? Number.POSITIVE_INFINITY) <= maxCheckMsToBalance;
    const opensSoon = isQuick && volume.blocks <= maxBlocksToBalance;
    if (!isUnreachable && !(isCalm && own.length >= load + 2 && opensSoon)) return false;
    if (isUnreachable) log.warn('This node cannot reach a volume, so another node takes it over.', { volume: id });
    this.#givenAtMs.set(id, clock.monotonicMs());
    const closing = this.#ownership.release(id);
    // A clean close spares the next owner the wait for the volume's lease.
    if (!isUnreachable) await closing;
    await membership.lease.report({});
    return true;
  }

  /** The volumes to ask for: those that are offline on their owner, or else one of the most loaded node. */
  #wanted(): RegisteredVolume[] {
    const { membership } = this.#deps;
    const others = this.#inUse().filter(({ entry }) => membership.ownerOf(entry.id) !== undefined);
    const offline = others.filter(({ entry }) => this.#leasesOf(this.#offline, entry.id) >= unreachableLeases);
    if (offline.length > 0 || others.length === 0) return offline;
    const [busiest] = membership.otherNodes.toSorted((left, right) => this.#loadOf(right) - this.#loadOf(left));
    if (busiest === undefined || this.#loadOf(busiest) < this.#own().length + 2) return [];
    const movable = others.filter(({ volume }) => (volume?.blocks ?? 0) <= maxBlocksToBalance);
    return movable.filter(({ entry }) => membership.ownerOf(entry.id) === busiest).slice(0, 1);
  }

  #inUse(): RegisteredVolume[] {
    return this.#deps.storage.registry.holding().filter(({ entry }) => isUrl(entry.path));
  }

  #own(): VolumeId[] {
    return this.#inEngines(this.#deps.directory.held);
  }

  #loadOf({ name, heartbeat }: NodeState): number {
    return (name === this.#deps.membership.name ? this.#own() : this.#inEngines(heartbeat.volumes ?? [])).length;
  }

  #inEngines(ids: readonly VolumeId[]): VolumeId[] {
    return ids.filter((id) => isUrl(this.#deps.storage.registry.get(id)?.entry.path ?? ''));
  }

  #leasesOf<Key>(durations: Durations<Key>, key: Key): number {
    return durations.of(key, this.#deps.clock.monotonicMs()) / this.#deps.leaseMs;
  }
}
