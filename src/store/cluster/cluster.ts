/**
 * A site as one of its nodes sees it. The class connects the parts of this module and answers the calls of other nodes.
 * It opens no sockets itself, so that the simulation can run it.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BackgroundJob, Round } from '../../base/jobs/runner.ts';
import type { Finding } from '../../contracts/admin/contract.ts';
import type { Absence, Backend } from '../../contracts/admin/site-status.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Lease } from '../catalog/lease.ts';
import type { NodeState } from '../catalog/nodes.ts';
import type { DatabaseMembers } from '../kv/members.ts';
import { copysetOf } from '../layout/layout.ts';
import type { Duties } from '../maintenance/duties.ts';
import type { FindGarbage } from '../object/collect/known-references.ts';
import type { RaiseBarrier } from '../object/running-writes.ts';
import type { BlockLocation } from '../replica/block-store.ts';
import type { RpcHandlers } from '../rpc/rpc.ts';
import type { Storage } from '../startup/storage.ts';
import { volumeHandlers } from '../volume/node/volume-handlers.ts';
import { compareReach } from './assign-work.ts';
import type { NodeClocks } from './clocks.ts';
import { ClusterVolumes } from './cluster-volumes.ts';
import type { JoinedNode } from './join.ts';
import { defaultNodeLostAfterMs, LostNodes, lostNodesPauseMs } from './lost-nodes.ts';
import type { Membership } from './membership.ts';
import {
  featureCall,
  findGarbageCall,
  giveUpCall,
  handOverCall,
  type NewDisks,
  type NodeReport,
  newDisksCall,
  notifyCall,
  pingCall,
  reportCall,
  startingReport,
} from './node-calls.ts';
import { NodeConnections, type NodeConnectionsOptions } from './node-connections.ts';
import type { NodeDependencies } from './node-dependencies.ts';
import { applyLabels } from './topology.ts';

export type ClusterOptions = Pick<NodeDependencies, 'database' | 'directory' | 'clock' | 'log' | 'leaseMs'> &
  Pick<NodeConnectionsOptions, 'connect' | 'runner' | 'readDirectly'> & {
    readonly joined: JoinedNode;
    /** Asks the servers of the catalog's database for their state. */
    readonly surveyDatabase?: (() => Promise<DatabaseMembers>) | undefined;
    /** The servers in this node's option `catalog`. */
    readonly catalogAddresses?: readonly string[];
    /** The time after which a node that is down is given up. */
    readonly lostAfterMs?: number | undefined;
    /** Adds the volumes that this node has created to the site. */
    readonly addFirstVolumes: (storage: Storage) => Promise<void>;
  };

/** The work on disks that only their own node can do. See `newDisksCall` and `giveUpCall`. */
type DiskWork = {
  useNew(request: NewDisks, call: CallOptions): Promise<readonly Finding[]>;
  giveUpGone(ids: readonly VolumeId[], call: CallOptions): Promise<readonly VolumeId[]>;
};

type FeatureHandler = (request: unknown, call: CallOptions) => Promise<unknown>;

const balancingsPerLease = 4;
/** A node that stops waits this long for the others to take note. They notice without that, only later. */
const farewellMs = 200;

export class Cluster {
  /** The name of this node. */
  readonly name: string;
  /** A number from 0 to 255 that no other node has. */
  readonly number: number;
  readonly raiseBarrier: RaiseBarrier;
  readonly watchForLapse: Lease['watchForLapse'];
  readonly handlers: RpcHandlers;
  readonly #options: ClusterOptions;
  readonly #membership: Membership;
  readonly #connections: NodeConnections;
  /** The blocks that each of the other nodes has last reported as unreadable. */
  #unreadable = new Map<string, readonly string[]>();
  #started: { readonly storage: Storage; readonly volumes: ClusterVolumes } | undefined;
  /** Runs while other nodes may use this node's volumes. */
  #balancing: BackgroundJob | undefined;
  #watching: BackgroundJob | undefined;
  #lostNodes: LostNodes | undefined;
  #report = async () => startingReport;
  #diskWork: DiskWork | undefined;
  readonly #featureHandlers = new Map<string, FeatureHandler>();
  readonly #copiedVolumes = new CopiedVolumes();
  #survey: Promise<DatabaseMembers> | undefined;
  /** Since when another node has reached more nodes than this one, on the monotonic clock. */
  #worseSinceMs: number | undefined;

  constructor(options: ClusterOptions) {
    const { membership, number } = options.joined;
    this.#options = options;
    this.#membership = membership;
    this.name = membership.name;
    this.number = number;
    this.#connections = new NodeConnections({ ...options, membership });
    this.raiseBarrier = (call) => membership.raiseBarrier(call);
    this.watchForLapse = () => membership.lease.watchForLapse();
    membership.onRound(() => {
      const { isWorse } = compareReach(this.nodes, this.name);
      this.#worseSinceMs = isWorse ? (this.#worseSinceMs ?? options.clock.monotonicMs()) : undefined;
    });
    const served = () => this.#balancing && this.#started?.volumes;
    this.handlers = {
      ...volumeHandlers((id) => served()?.own(id), options),
      ...handOverCall.handle(async (request) => (await served()?.engines.handOver(request)) ?? false),
      ...reportCall.handle(() => this.#report()),
      ...newDisksCall.handle(async (request, call) => this.disksOf(this.name).useNew(request, call)),
      ...giveUpCall.handle(async (ids, call) => this.disksOf(this.name).giveUpGone(ids, call)),
      ...findGarbageCall.handle(
        async (blocks, call) => (await this.#started?.storage.collector.findGarbage(blocks, call)) ?? [],
      ),
      ...featureCall.handle(({ operation, request }, { signal }) => {
        const handler = this.#featureHandlers.get(operation);
        if (handler === undefined) throw new CopysetError('not_serving', `node ${this.name} is starting`);
        return handler(request, { signal });
      }),
      ...notifyCall.handle(async (_, call) => void (await membership.refresh(call))),
      ...pingCall.handle(async (_, call) => {
        if (await this.isMember(call.caller, call)) return;
        throw new CopysetError('access.denied', `node ${this.name} does not count this process as a member`);
      }),
    };
  }

  /** All nodes, including this one and those that are down. */
  get nodes(): readonly NodeState[] {
    return this.#membership.nodes;
  }

  get coordinator(): string | undefined {
    return this.#membership.coordinator;
  }

  get clocks(): NodeClocks {
    return this.#membership.clocks;
  }

  /** Why this node is not ready and must change no objects, although it serves its volumes; undefined if it may. */
  get clockProblem(): CopysetError | undefined {
    if (!this.clocks.vote.isWrong) return undefined;
    return new CopysetError('not_serving', `the clock of node ${this.name} is far from those of the other nodes`);
  }

  /** The time after which a node that is down is given up. */
  get lostAfterMs(): number {
    return this.#options.lostAfterMs ?? defaultNodeLostAfterMs;
  }

  get absences(): readonly Absence[] {
    return this.#lostNodes?.absences ?? [];
  }

  /** Why this node must not serve clients; undefined if it may. */
  get problem(): CopysetError | undefined {
    return this.#membership.lease.problem;
  }

  /**
   * Why clients are better served by the other nodes; undefined if they are not. That must last for longer than a
   * lease, because a node that has just crashed still seems to reach all others.
   */
  isolation(canWrite: () => boolean): string | undefined {
    const { clock, leaseMs } = this.#options;
    if (this.#worseSinceMs === undefined || clock.monotonicMs() - this.#worseSinceMs < leaseMs) return undefined;
    if (canWrite() && !compareReach(this.nodes, this.name).missesMost) return undefined;
    return 'this node reaches fewer nodes than the others do; `copyset status` shows which';
  }

  /** The volumes that other nodes have open, and of which this node has a copy. */
  get copiedVolumes(): readonly VolumeId[] {
    return this.#copiedVolumes.ids;
  }

  get catalogAddresses(): readonly string[] | undefined {
    return this.#options.catalogAddresses;
  }

  /** Returns undefined if the catalog is not in PostgreSQL or etcd. Concurrent calls share one survey. */
  surveyDatabase(): Promise<DatabaseMembers> | undefined {
    this.#survey ??= this.#options.surveyDatabase?.().finally(() => {
      this.#survey = undefined;
    });
    return this.#survey;
  }

  /**
   * Whether the process holds a lease in this node's catalog. Knowing the site's secret is not enough: a node that runs
   * on a restored copy of the catalog knows it too, and would collect all newer blocks as garbage.
   */
  async isMember(process: string, call: CallOptions): Promise<boolean> {
    if (!this.#membership.isOtherNode(process)) await this.refresh(call);
    return this.#membership.isOtherNode(process);
  }

  async refresh(call: CallOptions): Promise<void> {
    await this.#membership.refresh(call);
  }

  /** Loads the registry and opens this node's volumes. Call this before anything is written through `storage`. */
  async start(storage: Storage, call: CallOptions = {}): Promise<Duties> {
    const membership = this.#membership;
    const volumes = new ClusterVolumes({ ...this.#options, membership, connections: this.#connections, storage });
    this.#started = { storage, volumes };
    membership.writes = storage.context.writes;
    void membership.lease.report({ collectsSlices: true });
    await volumes.start(call);
    return volumes;
  }

  /** Lets other nodes use this node's volumes. `onChange` is called when a volume has a new owner or none. */
  serveVolumes(onChange: () => void): void {
    const { runner, leaseMs } = this.#options;
    const { volumes } = this.#whenStarted();
    volumes.onChange = onChange;
    const round: Round = ({ signal }) => volumes.engines.round({ signal });
    const pauseMs = leaseMs / balancingsPerLease;
    this.#balancing = runner.every(
      'volume balancer',
      { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true },
      round,
    );
  }

  /** The host and port at which the other nodes call this one. */
  get address(): string | undefined {
    return this.nodes.find(({ name }) => name === this.name)?.heartbeat.address;
  }

  /** Call this when the S3 API listens. A node that fails to start before that leaves no volumes in the layouts. */
  async beginServing(endpoint: string, backend?: Backend): Promise<void> {
    const { endpoint: backendEndpoint, metrics: backendMetrics, weight: backendWeight } = backend ?? {};
    await this.#membership.lease.report({ endpoint, backendEndpoint, backendMetrics, backendWeight });
    await this.#options.addFirstVolumes(this.#whenStarted().storage);
    this.#membership.notifyOtherNodes();
    this.#watchNodes();
  }

  /** Starts the job that gives up lost nodes, applies new zones and racks, and finds copied volumes. */
  #watchNodes(): void {
    const { clock, log, runner } = this.#options;
    const { storage, volumes } = this.#whenStarted();
    const lostNodes = new LostNodes({ storage, membership: this.#membership, clock, log }, this.lostAfterMs);
    const round: Round = async ({ signal }) => {
      await lostNodes.round({ signal });
      if (volumes.isCoordinator()) await applyLabels(storage, this.nodes, { signal });
      await this.#copiedVolumes.round({ ...this.#options, membership: this.#membership, storage });
    };
    this.#lostNodes = lostNodes;
    const measuresTime = () => lostNodes.absences.length > 0;
    this.#watching = runner.every(
      'node monitor',
      { on: 'every-node', withOldCatalog: 'run', pauseMs: lostNodesPauseMs, isUrgent: true, measuresTime },
      round,
    );
  }

  answerReports(report: () => Promise<NodeReport>): void {
    this.#report = report;
  }

  /** Asks the coordinator, because it has the marks of garbage collection. */
  readonly findGarbage: FindGarbage = async (blocks, call) => {
    const { coordinator = this.name } = this;
    if (coordinator === this.name) return await this.#whenStarted().storage.collector.findGarbage(blocks, call);
    return await findGarbageCall.call(this.#connections.connectionTo(coordinator), blocks, call);
  };

  /** Lets the other nodes call an operation of a feature. Its requests and results are JSON values. */
  answer(operation: string, handler: FeatureHandler): void {
    this.#featureHandlers.set(operation, handler);
  }

  /** Calls an operation at another node. Rejects with `node.unreachable` or `not_serving` if it cannot answer. */
  async call(node: string, operation: string, request: unknown, { signal }: CallOptions): Promise<unknown> {
    const connection = this.#connections.connectionTo(node);
    return await featureCall.call(connection, { operation, request }, { signal, queue: operation });
  }

  /** Returns the live nodes that have a volume of the block's copyset open, as far as this node knows. */
  holdersOf({ name, classId }: BlockLocation): string[] {
    const { storage, volumes } = this.#whenStarted();
    const layout = storage.layouts.known(classId);
    const ownerOf = (id: VolumeId) => (volumes.own(id) ? this.name : (this.#membership.ownerOf(id)?.name ?? []));
    return layout === undefined ? [] : copysetOf(layout, name).flatMap(ownerOf);
  }

  answerDiskWork(work: DiskWork): void {
    this.#diskWork = work;
  }

  /** Lets this node or another one work on its disks. */
  disksOf(node: string): DiskWork {
    if (node !== this.name)
      return {
        useNew: async (request, call) => newDisksCall.call(this.#connections.connectionTo(node), request, call),
        giveUpGone: async (ids, call) => giveUpCall.call(this.#connections.connectionTo(node), ids, call),
      };
    if (this.#diskWork === undefined) throw new CopysetError('busy', `node ${node} is starting`);
    return this.#diskWork;
  }

  /** `apply` runs after each change of a bucket, an access key or a volume. The change waits for it. */
  onSettings(apply: (call: CallOptions) => Promise<void>): void {
    this.#membership.onSettings(apply);
  }

  /** The reports of the other nodes that answer, by name. */
  async reports(call: CallOptions = {}): Promise<ReadonlyMap<string, NodeReport>> {
    const ask = async (node: NodeState) => {
      const report = await this.#connections.ask(node, reportCall, undefined, call);
      return report === undefined ? [] : [[node.name, report] as const];
    };
    const others = this.#membership.otherNodes;
    const reports = new Map((await Promise.all(others.map(ask))).flat());
    // A node's last report stays in force while that node is silent, or a missed report would hide a loss.
    const unreadableOn = (name: string) => reports.get(name)?.unreadable ?? this.#unreadable.get(name) ?? [];
    this.#unreadable = new Map(others.map(({ name }) => [name, unreadableOn(name)]));
    if (this.#started) this.#started.storage.unreadable.elsewhere = new Set([...this.#unreadable.values()].flat());
    return reports;
  }

  /** Stops serving volumes. Call this before they are closed. */
  async stopServing(): Promise<void> {
    const balancing = this.#balancing;
    this.#balancing = undefined;
    this.#started?.volumes.stop();
    await Promise.all([balancing?.stop(), this.#watching?.stop()]);
  }

  /** Releases the lease. Call this when nothing writes any more. */
  async leave(): Promise<void> {
    await this.#options.joined.leave();
    using limit = deadline(this.#options.clock, farewellMs, 'telling the other nodes');
    await this.#connections.notify(limit);
    await this.#connections.close();
  }

  #whenStarted() {
    if (this.#started === undefined) throw new CopysetError('bug', 'the site has not been started');
    return this.#started;
  }
}

/**
 * Finds the volumes of other nodes of which this node has a copy, as a cloned machine has. The copy is not opened while
 * the other node has the volume. On a shared file system the same volume is visible too, but there it is locked.
 */
class CopiedVolumes {
  /** The results, each for one process of the owner. A test takes the lock briefly, so it is not repeated. */
  #tested = new Map<VolumeId, { readonly process: string; readonly isCopy: boolean }>();

  get ids(): VolumeId[] {
    return [...this.#tested].flatMap(([id, { isCopy }]) => (isCopy ? id : []));
  }

  async round({ directory, membership, storage }: Pick<NodeDependencies, 'directory' | 'membership' | 'storage'>) {
    const ownerOf = (id: VolumeId) =>
      storage.registry.isAvailable(id) ? membership.ownerOf(id)?.lease.process : undefined;
    const tested = new Map(this.#tested.entries().filter(([id, { process }]) => ownerOf(id) === process));
    for (const known of directory.local) {
      const process = ownerOf(known.id);
      if (process === undefined || tested.has(known.id)) continue;
      const isCopy = await directory.isUnlocked(known);
      // The owner may have closed the volume meanwhile.
      if (isCopy) await membership.refresh();
      if (ownerOf(known.id) === process) tested.set(known.id, { process, isCopy });
    }
    this.#tested = tested;
  }
}
