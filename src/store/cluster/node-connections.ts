/**
 * A node's connections to the other nodes that hold a lease. It pings each of them, and lists those that do not answer
 * in its heartbeat. When a node's lease ends, the calls that still wait for it fail.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import type { BackgroundJob, JobRunner, Round } from '../../base/jobs/runner.ts';
import type { Log } from '../../base/observe/log.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { NodeState } from '../catalog/nodes.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import type { JsonOperation, RpcConnection } from '../rpc/rpc.ts';
import type { DirectReader } from '../volume/direct-reader.ts';
import { nodeVolume } from '../volume/node/node-volume.ts';
import type { Volume } from '../volume/volume.ts';
import type { Membership } from './membership.ts';
import { notifyCall, pingCall } from './node-calls.ts';

export type NodeConnectionsOptions = {
  readonly membership: Membership;
  readonly connect: (node: NodeState) => RpcConnection;
  /** Returns a reader for the volume at this path, if it is in a storage engine. */
  readonly readDirectly?: (path: string) => DirectReader | undefined;
  readonly clock: Clock;
  readonly log: Log;
  readonly runner: JobRunner;
  readonly leaseMs: number;
};

type ConnectedNode = {
  readonly node: NodeState;
  readonly connection: RpcConnection;
  readonly volumes: Map<VolumeId, Volume>;
  failedPings: number;
};

const pingsPerLease = 4;
/** One ping may fail because the other node is just starting or stopping. */
const maxFailedPings = 1;

export class NodeConnections {
  readonly #options: NodeConnectionsOptions;
  /**
   * The connections by process id, because a node that has restarted needs a new connection. Invariant: after each
   * round of the membership, the map has exactly the other nodes that hold a lease.
   */
  readonly #byProcess = new Map<string, ConnectedNode>();
  readonly #pinging: BackgroundJob;
  #reported = '';

  constructor(options: NodeConnectionsOptions) {
    const { membership, runner, leaseMs } = options;
    this.#options = options;
    membership.onRound(() => this.#update());
    membership.notifyOtherNodes = () => void this.notify();
    const round: Round = (call) => this.#pingAll(call);
    this.#pinging = runner.every(
      'pings',
      { on: 'every-node', withOldCatalog: 'run', pauseMs: leaseMs / pingsPerLease, isUrgent: true },
      round,
    );
  }

  /** Whether there are other nodes and none of them answers. */
  get areAllUnreachable(): boolean {
    return this.#byProcess.size > 0 && this.#unreachable().length === this.#byProcess.size;
  }

  /** Whether the latest ping of the node has failed. */
  hasMissedPing({ lease }: NodeState): boolean {
    return (this.#byProcess.get(lease.process)?.failedPings ?? 0) > 0;
  }

  /** Returns undefined if the node has left. */
  volumeOn(node: NodeState, { id, path }: Pick<VolumeEntry, 'id' | 'path'>): Volume | undefined {
    const other = this.#byProcess.get(node.lease.process);
    if (other === undefined) return undefined;
    const { clock, log, readDirectly } = this.#options;
    const open = () =>
      nodeVolume(id, other.connection, { isInEngine: isUrl(path), direct: readDirectly?.(path), clock, log });
    return other.volumes.getOrInsertComputed(id, open);
  }

  /** Returns undefined if the call fails or takes longer than half a lease. */
  async ask<Request, Response>(
    node: NodeState,
    operation: JsonOperation<Request, Response>,
    request: Request,
    call: CallOptions = {},
  ): Promise<Response | undefined> {
    const other = this.#byProcess.get(node.lease.process);
    using limit = this.#limit(node, call);
    return other && (await operation.call(other.connection, request, limit).catch(undefinedUnlessBug));
  }

  /** The connection to a node, for calls that may take long. Throws `node.unreachable` if the node is down. */
  connectionTo(name: string): RpcConnection {
    const other = this.#byProcess.values().find(({ node }) => node.name === name);
    if (other === undefined) throw new CopysetError('node.unreachable', `node ${name} is down`);
    return other.connection;
  }

  /** Asks all nodes to read the catalog now. It never rejects. */
  async notify(call: CallOptions = {}): Promise<void> {
    const reachable = [...this.#byProcess.values()].filter(({ failedPings }) => failedPings <= maxFailedPings);
    await Promise.all(reachable.map(({ node }) => this.ask(node, notifyCall, undefined, call)));
  }

  /** Call this after the membership was closed. */
  async close(): Promise<void> {
    await this.#pinging.stop();
    await Promise.all([...this.#byProcess.values()].map((other) => disconnect(other)));
    this.#byProcess.clear();
  }

  #update(): void {
    const { membership, connect } = this.#options;
    const live = new Map<string, NodeState>(membership.otherNodes.map((node) => [node.lease.process, node]));
    for (const [process, other] of this.#byProcess) {
      if (live.has(process)) continue;
      this.#byProcess.delete(process);
      void disconnect(other, new CopysetError('node.unreachable', `node ${other.node.name} has left the site`));
    }
    for (const [process, node] of live)
      this.#byProcess.getOrInsertComputed(process, () => ({
        node,
        connection: connect(node),
        volumes: new Map(),
        failedPings: 0,
      }));
    this.#report();
  }

  async #pingAll(call: CallOptions): Promise<void> {
    await Promise.all([...this.#byProcess.values()].map((other) => this.#ping(other, call)));
    this.#report();
  }

  async #ping(other: ConnectedNode, call: CallOptions): Promise<void> {
    const { node, connection } = other;
    using limit = this.#limit(node, call);
    try {
      await pingCall.call(connection, undefined, limit);
      if (other.failedPings > maxFailedPings) this.#options.log.info('A node answers again.', { node: node.name });
      other.failedPings = 0;
    } catch (error) {
      throwIfBug(error);
      if (call.signal?.aborted === true || other.failedPings++ !== maxFailedPings) return;
      this.#options.log.warn('A node does not answer.', { node: node.name, error });
    }
  }

  #limit({ name }: NodeState, call: CallOptions) {
    return deadline(this.#options.clock, this.#options.leaseMs / 2, `a call to node ${name}`, call);
  }

  #unreachable(): string[] {
    return [...this.#byProcess.values()].flatMap(({ node, failedPings }) =>
      failedPings > maxFailedPings ? node.name : [],
    );
  }

  #report(): void {
    const unreachable = this.#unreachable();
    if (unreachable.join() === this.#reported) return;
    this.#reported = unreachable.join();
    void this.#options.membership.lease.report({ unreachable });
  }
}

async function disconnect({ connection, volumes }: ConnectedNode, reason?: CopysetError): Promise<void> {
  connection.close(reason);
  await Promise.all([...volumes.values()].map((volume) => volume.close().catch(throwIfBug)));
}

function undefinedUnlessBug(error: unknown): undefined {
  throwIfBug(error);
}
