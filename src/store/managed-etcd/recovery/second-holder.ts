/**
 * Finds nodes that have this site's key, but serve from another catalog. They come from separate recoveries, or from
 * the clone of a sole voter. The evidence is the same for every cause:
 *
 * 1. A node says that it serves under a lease.
 * 2. This site's catalog does not have that lease.
 * 3. The node still serves under it afterwards, so it has not merely stopped in between.
 *
 * Both sides may have acknowledged writes, so neither stops the other. They only report it.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { shuffled, systemRandom } from '../../../base/random.ts';
import type { SiteNode, SiteRecord } from '../../catalog/records/site.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { jsonOperation } from '../../rpc/rpc.ts';
import type { ManagedNode } from '../managed-node.ts';
import { successorOf } from '../moving/moved-node.ts';

/** A node that serves. `address` is its node port, and `endpoint` is its S3 API. */
type Holder = Readonly<Record<'id' | 'name' | 'address' | 'process' | 'endpoint', string>>;
/** `holder` is absent if the sender does not serve. */
type Claim = { readonly holder?: Holder | undefined };

const claimCall = jsonOperation<Claim, Claim>('site.claim');

const askTimeoutMs = 5_000;
/** A few nodes are enough to name the other side. */
const maxRivals = 4;
const absentPerRound = 4;

export class RivalWatch {
  /** Some nodes of the other side, as of the latest round. */
  rivals: readonly Holder[] = [];
  readonly #node: ManagedNode;
  readonly #cluster: Cluster;
  /** The addresses of unknown nodes that have called since the latest round. */
  readonly #callers = new Set<string>();
  #rounds = 0;

  constructor(node: ManagedNode, cluster: Cluster) {
    this.#node = node;
    this.#cluster = cluster;
    node.handle(
      claimCall.handle(({ holder }) => {
        if (holder && !this.#hasLease(holder) && this.#callers.size < maxRivals) this.#callers.add(holder.address);
        return this.#claim();
      }),
    );
  }

  async round(call: CallOptions): Promise<void> {
    if (this.#cluster.problem !== undefined) return;
    const found = await Promise.all(this.#nextAddresses().map((address) => this.#findRival(address, call)));
    const rivals = new Map(found.flatMap((rival) => (rival === undefined ? [] : [[rival.process, rival] as const])));
    const [first] = rivals.values();
    if (first !== undefined && this.rivals.length === 0)
      this.#node.log.error('This site is running twice. See `copyset status`.', { address: first.address });
    this.rivals = [...rivals.values()].slice(0, maxRivals);
  }

  /** Former addresses stay for good and hardly ever answer, so a round asks only one of them. */
  #nextAddresses(): string[] {
    const { nodes, formerNodes = [] } = this.#node.file.record;
    const live = new Set(this.#cluster.nodes.flatMap(({ name, isLive }) => (isLive ? name : [])));
    const absent = nodes.filter(({ name }) => !live.has(name));
    const former = formerNodes[this.#rounds++ % formerNodes.length] ?? [];
    const asked = [this.rivals, shuffled(systemRandom, absent).slice(0, absentPerRound), former].flat();
    const addresses = new Set([...asked.map(({ address }) => address), ...this.#callers]);
    this.#callers.clear();
    return [...addresses];
  }

  async #findRival(address: string, call: CallOptions): Promise<Holder | undefined> {
    const ask = () => holderAt(this.#node, address, this.#claim(), call);
    const holder = await ask();
    if (holder === undefined || this.#hasLease(holder)) return undefined;
    await this.#cluster.refresh(call);
    if (this.#hasLease(holder)) return undefined;
    return (await ask())?.process === holder.process ? holder : undefined;
  }

  #hasLease({ process }: Holder): boolean {
    return this.#cluster.nodes.some(({ lease, isLive }) => isLive && lease.process === process);
  }

  #claim(): Claim {
    const { id, name, address } = this.#node.self;
    const own = this.#cluster.nodes.find((node) => node.name === name);
    if (own === undefined || this.#cluster.problem !== undefined) return {};
    const endpoint = own.heartbeat.backendEndpoint ?? own.heartbeat.endpoint ?? own.lease.endpoint;
    return { holder: { id, name, address, endpoint, process: own.lease.process } };
  }
}

async function holderAt(node: ManagedNode, address: string, own: Claim, call: CallOptions) {
  using limit = deadline(systemClock, askTimeoutMs, `asking the node at ${address}`, call);
  return (await node.ask(address, claimCall, own, limit).catch(throwIfBug))?.holder;
}

/**
 * Halts the node if another machine serves as this node at the recorded address, and resolves with whether it did. The
 * two would otherwise overwrite each other's addresses. A node that serves is never halted.
 */
export async function haltIfSecondMachine(node: ManagedNode, record: SiteRecord, call: CallOptions): Promise<boolean> {
  const { id, address: own } = node.self;
  const address = record.nodes.find((each) => each.id === id)?.address ?? own;
  if (address === own || node.store !== undefined) return false;
  const holder = await holderAt(node, address, {}, call);
  if (holder?.id !== id || holder.address === own || node.store !== undefined) return false;
  await haltAsCopy(node, address);
  return true;
}

/**
 * Halts the node if it has moved to another machine, even if that one is off now, and resolves with whether it did. The
 * member here lacks what it has promised there, so its vote could undo acknowledged writes. A sole voter may have
 * writes of its own, and is only reported.
 */
export async function haltIfLeftBehind(node: ManagedNode, nodes: readonly SiteNode[]): Promise<boolean> {
  const { self, voters, halted } = node.file;
  const successor = successorOf(self, nodes);
  if (successor === undefined || halted !== undefined || voters.join() === self.client) return false;
  await haltAsCopy(node, successor.address);
  return true;
}

async function haltAsCopy(node: ManagedNode, address: string): Promise<void> {
  const { name } = node.self;
  node.log.error('Another machine has taken over this node. This one serves nothing.', { address });
  await node.halt(
    `Another machine has taken over node ${name}, at ${address}, so this one serves nothing. To use it instead, ` +
      'stop both, and run `copyset node join` here with a new invitation. To use both, join this one under another ' +
      'name, with an empty data directory and empty disks.',
  );
}
