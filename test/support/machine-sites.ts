/** Sites whose nodes and databases run on machines of their own, so that the network between them can fail. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { type AdminClient, connectAdmin } from '../../src/clients/admin/client.ts';
import type { BucketReplicationStatus, LinkStatus } from '../../src/contracts/admin/replication-status.ts';
import { whyNoEtcd } from '../../tools/engines/etcd.ts';
import { whyNoPostgres } from '../../tools/engines/postgres.ts';
import { launchSingleEtcd, launchSinglePostgres } from '../store/cluster/machines/databases.ts';
import type { AnyMachine } from '../store/cluster/machines/machine.ts';
import { type SiteNetwork, whyNoNetwork } from '../store/cluster/machines/network.ts';
import { patiently } from '../store/cluster/machines/site.ts';
import { S3Client, type S3Target } from './client.ts';
import { CopysetProgram } from './dev-process.ts';
import type { NamedSite } from './linked-sites.ts';

export type SitePlan = {
  readonly name: string;
  /** The default is SQLite. */
  readonly catalog?: 'sqlite' | keyof typeof launchDatabase;
  /** The default is one node. Three need another catalog than SQLite. */
  readonly nodes?: 1 | 3;
  /** The URL of the arbiter. */
  readonly arbiter?: string;
  /** More options for the configuration file of each node. */
  readonly options?: object;
};

export const launchDatabase = { postgres: launchSinglePostgres, etcd: launchSingleEtcd };

export type Site = NamedSite & {
  readonly nodes: readonly [SiteNode, ...SiteNode[]];
  /** The URL of the catalog, unless that is SQLite. */
  readonly catalog?: string | undefined;
};

const key = { accessKeyId: 'ADMIN', secretAccessKey: 'secret-of-the-group' };

/** Returns undefined if sites can run on real machines, otherwise the reason. */
export function whyNoSites(): string | undefined {
  return whyNoNetwork() ?? whyNoPostgres() ?? whyNoEtcd();
}

export class SiteNode {
  readonly machine: AnyMachine;
  readonly dir: string;
  readonly target: S3Target;
  readonly client: S3Client;
  readonly admin: AdminClient;
  readonly #programs: CopysetProgram[] = [];

  constructor(machine: AnyMachine) {
    this.machine = machine;
    this.dir = join(machine.files, 'data');
    this.target = { ...key, endpoint: `http://${machine.address}:9000` };
    this.client = new S3Client(this.target);
    this.admin = connectAdmin(this.dir);
  }

  /** The log of all its starts. */
  get log(): string {
    return this.#programs.map(({ err }) => err).join('');
  }

  /** Starts the process, and resolves when it is ready. */
  async start(): Promise<void> {
    const { local, under, address, name } = this.machine;
    const program = new CopysetProgram(['serve', '--config', join(local, 'copyset.yaml')], { under });
    this.#programs.push(program);
    await program.printed('\n');
    const readiness = async () => {
      const response = await fetch(`http://${address}:9101/readyz`, { signal: AbortSignal.timeout(5_000) });
      return await response.text();
    };
    await expect.poll(readiness, { ...patiently, interval: 100, message: `${name} must start` }).toBe('ok\n');
  }

  /** Stops the process cleanly. */
  async stop(): Promise<void> {
    this.machine.signal('SIGTERM');
    await this.#programs.at(-1)?.ended;
  }

  /** Asks the node about its replicated buckets. The list is empty if it does not answer. */
  async replication(): Promise<readonly BucketReplicationStatus[]> {
    const asking = this.admin.status({}, { signal: AbortSignal.timeout(10_000) });
    return (await asking.catch(() => undefined))?.replication ?? [];
  }

  /** Asks the node about the link to the replica. Returns undefined if it does not answer. */
  async link(bucket: string, replica: Site): Promise<LinkStatus | undefined> {
    const replication = await this.replication();
    return replication.find((each) => each.bucket === bucket)?.links.find(({ to }) => to === replica.name);
  }
}

/** Resolves when all nodes are ready. They end with the network. */
export async function startSite(network: SiteNetwork, plan: SitePlan): Promise<Site> {
  const { name, catalog: kind = 'sqlite', nodes: nodeCount = 1, arbiter } = plan;
  const catalog = kind === 'sqlite' ? undefined : launchDatabase[kind](await network.add(`${name}-catalog`));
  const nodes: SiteNode[] = [];
  for (let number = 1; number <= nodeCount; number++) {
    const machine = await network.add(`${name}-${number}`);
    const options = {
      dir: join(machine.local, 'data'),
      catalog,
      arbiter,
      volumes: 3 / nodeCount,
      replicas: 3,
      listen: '0.0.0.0:9000',
      'metrics-listen': '0.0.0.0:9101',
      'site-listen': `${machine.address}:9200`,
      'root-access-key-id': key.accessKeyId,
      'root-secret-key-file': join(machine.local, 'secret'),
      'block-bytes': '1MiB',
      // The balancer of a pair must know the address of a site of one machine.
      'balancer-host': kind === 'sqlite' && arbiter !== undefined ? machine.address : undefined,
      // Garbage collection must not take blocks that a replica still needs, however eager it is.
      'collect-period': '3s',
      'keep-deleted': '0ms',
      ...plan.options,
    };
    await writeFile(join(machine.files, 'secret'), key.secretAccessKey);
    await writeFile(join(machine.files, 'copyset.yaml'), JSON.stringify(options));
    nodes.push(new SiteNode(machine));
  }
  await Promise.all(nodes.map((node) => node.start()));
  const [first, ...others] = nodes as [SiteNode, ...SiteNode[]];
  return { name, dir: first.dir, nodes: [first, ...others], catalog };
}

/** Starts an edge, or with `--member-listen` a member of a fleet. Its client has the root key. */
export async function startEdge(machine: AnyMachine, token: string, ...flags: readonly string[]) {
  const own = ['--dir', join(machine.local, 'edge'), '--listen', '0.0.0.0:9000', '--budget', '256MiB'];
  await new CopysetProgram(['edge', 'serve', '--token', token, ...own, ...flags], machine).printed('\n');
  const target = { ...key, endpoint: `http://${machine.address}:9000` };
  return { machine, target, client: new S3Client(target), admin: connectAdmin(join(machine.files, 'edge')) };
}

export function machinesOf(...sites: readonly Site[]): AnyMachine[] {
  return sites.flatMap(({ nodes }) => nodes.map(({ machine }) => machine));
}

/** Returns a client of the site's first node. */
export function clientOf({ nodes }: Site): S3Client {
  return nodes[0].client;
}

/** Runs a test's steps, and expects that no node has logged a bug. If that fails, it prints the logs. */
export async function watchingLogs<T>(sites: readonly Site[], settings: object, steps: () => Promise<T>): Promise<T> {
  try {
    const result = await steps();
    const lines = sites.flatMap(({ nodes }) => nodes).flatMap(({ log }) => log.split('\n'));
    expect(lines.filter((line) => line.includes('"code":"bug"'))).toEqual([]);
    return result;
  } catch (error) {
    console.error(`The settings were ${JSON.stringify(settings)}.`);
    for (const { machine, log } of sites.flatMap(({ nodes }) => nodes))
      console.error(`The end of the log of ${machine.name}:\n${log.slice(-4_000)}`);
    throw error;
  }
}

/** Waits until every link of the bucket has delivered all that was written before this call. */
export async function untilInSync(sites: readonly Site[], bucket: string): Promise<void> {
  const nowMs = Date.now();
  const isCovered = ({ state, watermarkMs = 0 }: LinkStatus) => state === 'in-sync' && watermarkMs > nowMs;
  for (const node of sites.flatMap(({ nodes }) => nodes)) {
    const behind = async () => {
      const links = (await node.replication()).find((each) => each.bucket === bucket)?.links;
      return links?.filter((link) => !isCovered(link));
    };
    await expect.poll(behind, patiently).toEqual([]);
  }
}
