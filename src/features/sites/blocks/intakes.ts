/** Connects the intakes, the carrier and the downloaders of this process with those of the site's other nodes. */
import { type CallOptions, LinkedAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import type { DifferenceMode } from './answer.ts';
import { Carrier, maxSmallBytes, type Task, type Whole } from './carrier.ts';
import { type CarrierCalls, CarrierPool } from './carrier-pool.ts';
import { Downloader } from './download.ts';
import { type AnnouncedOrder, Intake, type Order } from './intake.ts';
import { LinkBucket, type Payment } from './limit.ts';
import { WindowMemory } from './window.ts';

export type BlockDependencies = SiteDependencies & { readonly intakes: Intakes };

type IntakeSettings = {
  /** The option `memory-bytes`. The windows get a share of it. */
  readonly memoryBytes: number;
  readonly differences: DifferenceMode;
};

/** With `mayWait`, the parts are left for their version if that is likely to come as differences. */
type Announcement = { readonly orders: readonly AnnouncedOrder[]; readonly mayWait: boolean };

type Work<Q, A> = (request: Q, options: CallOptions) => Promise<A>;

export class Intakes {
  readonly #deps: SiteDependencies;
  /** The bytes of blocks that this process has received from each site. */
  readonly receivedBytes = new Map<string, number>();
  readonly #differences: DifferenceMode;
  readonly #memory: WindowMemory;
  readonly #downloaders = new Map<string, Downloader>();
  /** The coordinator's token buckets apply the bandwidth limits to the site as a whole. */
  readonly #limits = new Map<string, LinkBucket>();
  readonly #pay: Work<Payment & { readonly source: string }, void>;
  readonly #carrier: Carrier;
  readonly #calls: CarrierCalls;
  readonly #intakes = new Map<string, Intake>();
  readonly #running = new InFlight();
  readonly #receive: Work<Order, void>;
  readonly #announce: Work<Announcement, void>;

  constructor(deps: SiteDependencies, { memoryBytes, differences }: IntakeSettings) {
    this.#deps = deps;
    this.#differences = differences;
    this.#memory = new WindowMemory(memoryBytes);
    this.#pay = this.#atCoordinator('pay', (payment: Payment & { readonly source: string }, call) =>
      this.#limits.getOrInsertComputed(payment.source, () => new LinkBucket(deps.context.clock)).pay(payment, call),
    );
    this.#carrier = new Carrier(deps.context, (source, use) => this.downloaderFor(source, use));
    this.#calls = {
      carry: this.#atAnyNode('carry', (task: Task, call) => this.#carrier.carry(task, call)),
      protect: this.#atAnyNode('protect', (whole: Whole, call) => this.#carrier.protect(whole, call)),
    };
    this.#receive = this.#atCoordinator('receive', (order: Order, call) => this.of(order.source).receive(order, call));
    this.#announce = this.#atCoordinator('announce', async (announced: Announcement) => this.#queue(announced));
  }

  /** A standby's small writes have a downloader of their own, so that the links never queue behind them. */
  downloaderFor(source: string, use?: 'small-writes'): Downloader {
    return this.#downloaders.getOrInsertComputed(`${source} ${use}`, () => {
      const { peers, context } = this.#deps;
      return new Downloader({
        peers,
        site: source,
        clock: context.clock,
        memory: this.#memory,
        differences: this.#differences,
        onBytes: (bytes) => this.receivedBytes.set(source, bytes + (this.receivedBytes.get(source) ?? 0)),
        pay: (payment, call) => this.#pay({ ...payment, source }, call),
      });
    });
  }

  /** Returns this process's intake for the source. Links use it directly, because they run on the coordinator. */
  of(source: string): Intake {
    return this.#intakes.getOrInsertComputed(source, () => {
      const { context, cluster } = this.#deps;
      const downloader = this.downloaderFor(source);
      const pool = new CarrierPool({ ...this.#calls, clock: context.clock, cluster, downloader });
      return new Intake(this.#deps, this.#carrier, pool);
    });
  }

  /** Works like `Intake.receive`, on any node. The whole content of a small object stays on this node. */
  receive(order: Order, options: CallOptions): Promise<void> {
    const { content, wholeNumber: number } = order;
    if (number === undefined || content.bytes > maxSmallBytes) return this.#receive(order, options);
    return this.of(order.source).receiveSmall({ ...order, number, isVerified: false }, options);
  }

  /** Resolves when the coordinator has queued the announced parts, or has dropped them. */
  announce(announcement: Announcement, options: CallOptions): Promise<void> {
    return this.#announce(announcement, options);
  }

  /** Resolves when the work for other nodes and for announcements has ended. Abort `parts.stopping` first. */
  settled(): Promise<void> {
    return this.#running.settled();
  }

  /** A part that fails to arrive now is fetched with its version, which then reports the cause. */
  #queue({ orders, mayWait }: Announcement): void {
    const { stopping: signal, log, isSpaceNeeded } = this.#deps;
    for (const order of orders) {
      const intake = this.of(order.source);
      const waits = () => mayWait && (this.#differences === 'always' || intake.similar.has(order.bucketId));
      const isWanted = () => !isSpaceNeeded() && !waits();
      const ended = intake.receiveAnnounced(order, isWanted, { signal }).catch(throwIfBug);
      this.#running.track(ended).catch((error: unknown) => log.error('Cannot fetch an announced part.', { error }));
    }
  }

  /** Lets the other nodes call `work`, and returns the function that runs it on a given node. */
  #atAnyNode<Q, A>(name: string, work: Work<Q, A>) {
    const { cluster, stopping } = this.#deps;
    cluster?.answer(`replication.${name}`, async (request, call) => {
      throwIfAborted(stopping);
      // `AbortSignal.any` would leave a reference in `stopping` for every call.
      using abort = new LinkedAbort(stopping);
      call.signal?.addEventListener('abort', () => abort.abort(call.signal?.reason), { once: true });
      return await this.#running.track(work(request as Q, { signal: abort.signal }));
    });
    return (node: string, request: Q, { signal }: CallOptions): Promise<A> =>
      cluster === undefined || node === cluster.name
        ? work(request, { signal })
        : (cluster.call(node, `replication.${name}`, request, { signal }) as Promise<A>);
  }

  /** Any node can do the coordinator's work, only less well. So this node does it while the coordinator is away. */
  #atCoordinator<Q, A>(name: string, work: Work<Q, A>): Work<Q, A> {
    const atNode = this.#atAnyNode(name, work);
    return async (request, options) => {
      const { name: self = '', coordinator = self } = this.#deps.cluster ?? {};
      try {
        return await atNode(coordinator, request, options);
      } catch (error) {
        if (coordinator === self || !isCopysetError(error, 'node.unreachable', 'closed', 'not_serving')) throw error;
        return await work(request, options);
      }
    };
  }
}
