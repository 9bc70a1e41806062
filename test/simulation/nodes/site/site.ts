/** A simulated site: its catalog, its storage engines and its machines. */
import { CopysetError } from '../../../../src/base/errors.ts';
import { pick } from '../../../../src/base/random.ts';
import { newId, type StoreId } from '../../../../src/contracts/storage/ids.ts';
import { firstEntries, writeFirstVolumes, writeStoreEntry } from '../../../../src/store/startup/prepare-store.ts';
import { firstCodedSeed } from '../../../support/seeds.ts';
import { CopyLedger } from '../check/copy-ledger.ts';
import { Process } from '../process.ts';
import type { World } from '../world.ts';
import { Catalog } from './catalog.ts';
import { Engine } from './engine.ts';
import { Machine, type Request, type Surroundings } from './machine.ts';
import { NodePorts } from './node-ports.ts';
import type { Production } from './server-jobs.ts';

export type SitePlan = {
  /** The number of disks of each node. */
  readonly disks: readonly number[];
  /** The number of volumes in each storage engine. */
  readonly engines: readonly number[];
  /** The number of disks of a node that may join later. */
  readonly joiningDisks: number;
  /** The erasure code of the buckets that otherwise have two copies. */
  readonly code?: string;
  /** Without this, the nodes run only the jobs that move data, and far more often than a real node does. */
  readonly production?: Production;
};

/** Every plan can keep three copies on at least two hosts, even if any one volume is drained. */
const plans: readonly SitePlan[] = [
  { disks: [2, 1, 1], engines: [], joiningDisks: 1 },
  { disks: [1, 1, 1, 1], engines: [], joiningDisks: 1 },
  // Two of the three copies are on one node, so a quorum of disks is not a quorum of nodes.
  { disks: [2, 2, 0], engines: [], joiningDisks: 1 },
  { disks: [0, 0, 0], engines: [2, 1, 1], joiningDisks: 0 },
  { disks: [0, 0, 0, 0], engines: [1, 1, 1, 1], joiningDisks: 0 },
  { disks: [1, 1, 0], engines: [1, 1], joiningDisks: 1 },
];

const codedPlans: readonly SitePlan[] = [
  // While a node is down, blocks are written with only one spare fragment.
  { disks: [3, 2, 2], engines: [], joiningDisks: 1, code: '3+3' },
  // A drain or a lost node leaves a hole.
  { disks: [1, 1, 1, 1], engines: [], joiningDisks: 1, code: '2+2' },
  { disks: [2, 1, 1, 1, 1], engines: [], joiningDisks: 1, code: '2+2' },
  { disks: [3, 3, 3], engines: [], joiningDisks: 2, code: '5+4' },
  { disks: [1, 1, 1, 1, 1, 1, 1], engines: [], joiningDisks: 1, code: '4+2' },
];

export function planOf(seed: number): SitePlan {
  const choice = seed < firstCodedSeed ? plans : codedPlans;
  return choice[seed % choice.length] as SitePlan;
}

const startTimeoutMs = 60_000;

export class SimulatedSite {
  readonly world: World;
  readonly plan: SitePlan;
  readonly catalog: Catalog;
  readonly engines: readonly Engine[];
  readonly machines: Machine[] = [];
  readonly ledger: CopyLedger;
  readonly #storeId: StoreId;
  readonly #surroundings: Surroundings;

  constructor(world: World, plan: SitePlan) {
    this.world = world;
    this.plan = plan;
    this.#storeId = newId<StoreId>(world.random);
    this.catalog = new Catalog(world, 'catalog');
    this.engines = plan.engines.map((_, at) => new Engine(world, `engine${at + 1}`));
    this.ledger = new CopyLedger(world);
    this.catalog.onCommit = (commit, host) => this.ledger.committed(commit, host);
    const engineVolumes = this.engines.flatMap(({ host }, at) =>
      Array.from({ length: plan.engines[at] ?? 0 }, (_, volume) => `hdfs://${host}/volume${volume + 1}`),
    );
    this.#surroundings = {
      world,
      catalog: this.catalog,
      engines: this.engines,
      engineVolumes,
      production: plan.production,
      ports: new NodePorts(world),
      onOpened: (volume, host) => this.ledger.opened(volume, host),
    };
  }

  /** Starts all nodes at once, and waits until they serve. */
  async start(): Promise<void> {
    await writeStoreEntry(this.catalog.kv, { id: this.#storeId, copies: 3 }, this.world.clock);
    for (const disks of this.plan.disks) await this.addMachine(disks);
    await this.world.until(() => this.findAbsentNode(), startTimeoutMs);
  }

  /**
   * Creates the machines, their volumes and the layouts, as if the site had run before. No node is started. This takes
   * one change of the layouts, whereas nodes that start for the first time need one each.
   */
  async install(rackOf: (at: number) => string): Promise<void> {
    const { clock, time } = this.world;
    const kv = this.catalog.connect(new Process(time, { name: 'installer', wallMs: () => clock.wallMs() }));
    await writeStoreEntry(kv, { id: this.#storeId, copies: 3 }, clock);
    const entries = [];
    for (const [at, disks] of this.plan.disks.entries()) {
      const [name, rack] = [`node${at + 1}`, rackOf(at)];
      const machine = new Machine(this.#surroundings, { name, disks, rack });
      this.machines.push(machine);
      const own = await machine.installWithVolumes(this.#storeId);
      entries.push(...firstEntries(own, [], clock, { node: name, labels: { rack }, own, others: [] }));
    }
    await writeFirstVolumes(kv, entries);
  }

  async addMachine(disks: number): Promise<void> {
    const machine = new Machine(this.#surroundings, { name: `node${this.machines.length + 1}`, disks });
    this.machines.push(machine);
    await machine.install(this.#storeId);
    machine.boot();
  }

  /** Describes a node that does not serve. */
  findAbsentNode(): string | undefined {
    const absent = this.machines.find(({ node }) => node === undefined || node.cluster.problem !== undefined);
    return absent && `${absent.name} does not serve`;
  }

  anyMachine(): Machine {
    return pick(this.world.random, this.machines);
  }

  /** Sends a request to any node that accepts connections, as a load balancer does. */
  async request<T>(request: Request<T>, timeoutMs: number): Promise<T> {
    const listening = this.machines.filter(({ node }) => node !== undefined);
    if (listening.length === 0) throw new CopysetError('not_serving', 'no node accepts connections');
    return await pick(this.world.random, listening).request(request, timeoutMs);
  }
}
