/**
 * The calls between the nodes of one simulated site. They are delayed, and a node can be lost for a while. Its calls
 * then fail or hang, its work for the others is cut off at any point, and the others notice that only later.
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../../../src/base/async/abort.ts';
import type { Clock } from '../../../src/base/clock.ts';
import { CopysetError, fromWire, throwIfBug, toWire } from '../../../src/base/errors.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import type { TaskReport } from '../../../src/features/sites/blocks/carrier.ts';
import type { SiteNodes } from '../../../src/features/sites/replication.ts';
import { decodeJson, encodeJson } from '../../../src/store/rpc/rpc.ts';

type Node = {
  readonly name: string;
  readonly handlers: Map<string, Parameters<SiteNodes['answer']>[1]>;
  /** Whether the other nodes take it for live. */
  isLive: boolean;
  /** The signal has aborted while the node cannot be reached. */
  connections: AbortController;
  /** While the node hangs, this promise is pending. */
  hanging?: Promise<void>;
};

export type ClusterCounts = {
  /** The bytes that nodes other than the coordinator have fetched for the intake of another node. */
  carriedBytes: number;
  /** The calls that were running when their node was lost. */
  cutCalls: number;
};

export class SimCluster {
  coordinator: string;
  readonly #nodes: readonly Node[];
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #counts: ClusterCounts;

  constructor(size: number, { clock, random, counts }: { clock: Clock; random: Random; counts: ClusterCounts }) {
    this.#nodes = Array.from({ length: size }, (_, at) => ({
      name: `node${at}`,
      handlers: new Map(),
      isLive: true,
      connections: new AbortController(),
    }));
    this.coordinator = 'node0';
    this.#clock = clock;
    this.#random = random;
    this.#counts = counts;
  }

  /** Returns the cluster as each node sees it. Every block has two holders. */
  views(): SiteNodes[] {
    const [cluster, nodes] = [this, this.#nodes];
    return nodes.map((self) => ({
      name: self.name,
      nodes,
      get coordinator() {
        return cluster.coordinator;
      },
      holdersOf: ({ name }) =>
        nodes.filter((_, at) => (at + name.charCodeAt(0)) % nodes.length < 2).map((node) => node.name),
      answer: (operation, handler) => void self.handlers.set(operation, handler),
      call: (node, operation, request, options) => this.#call(self, { node, operation, request }, options),
    }));
  }

  /** Cuts any node off from the others, and resolves when it is back. A lost coordinator is replaced. */
  async loseNode(): Promise<void> {
    const [clock, random] = [this.#clock, this.#random];
    const node = pick(random, this.#nodes);
    if (random.float() < 0.3) {
      node.hanging = clock.sleep(random.integer(20_000));
      await node.hanging;
    }
    node.connections.abort(unreachable(node.name));
    await clock.sleep(random.integer(2_000));
    node.isLive = false;
    const others = this.#nodes.filter(({ isLive }) => isLive);
    if (this.coordinator === node.name) this.coordinator = pick(random, others).name;
    await clock.sleep(random.integer(2_000));
    node.connections = new AbortController();
    node.isLive = true;
  }

  async #call(from: Node, call: { node: string; operation: string; request: unknown }, { signal }: CallOptions) {
    const to = this.#nodes.find(({ name }) => name === call.node);
    const handler = to?.handlers.get(call.operation);
    if (to === undefined || handler === undefined) throw new CopysetError('bug', `nobody answers ${call.operation}`);
    const ends = [from, to].map(({ connections }) => connections.signal);
    const broken = AbortSignal.any([...ends, ...(signal === undefined ? [] : [signal])]);
    const travel = async () => {
      await this.#clock.sleep(this.#random.integer(5), { signal: broken });
      await raceAbort(Promise.all([from.hanging, to.hanging]), broken);
    };
    await travel();
    try {
      const answer = await raceAbort(handler(asJson(call.request), { signal: broken }), broken);
      await travel();
      if (call.operation === 'replication.carry' && to.name !== this.coordinator)
        this.#counts.carriedBytes += (answer as TaskReport).plainBytes;
      return asJson(answer);
    } catch (error) {
      throwIfAborted(signal);
      throwIfBug(error);
      if (!broken.aborted) throw fromWire(toWire(error));
      this.#counts.cutCalls += 1;
      throw unreachable(to.name);
    }
  }
}

function asJson(value: unknown): unknown {
  return decodeJson(encodeJson(value), 'bug');
}

function unreachable(node: string): CopysetError {
  return new CopysetError('node.unreachable', `node ${node} does not answer`);
}
