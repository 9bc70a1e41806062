/**
 * Three sites on machines of their own, with their catalogs in SQLite, PostgreSQL and etcd. One of them has three
 * nodes.
 */
import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { connectAdmin } from '../../../src/admin/client.ts';
import type { LinkStatus } from '../../../src/admin/replication-status.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { launchSingleEtcd, launchSinglePostgres } from '../../nodes/machines/databases.ts';
import type { Machine } from '../../nodes/machines/machine.ts';
import { type Network, whyNoNetwork } from '../../nodes/machines/network.ts';
import { patiently } from '../../nodes/machines/site.ts';
import { S3Client, type S3Target } from '../../support/client.ts';
import { CopysetProgram } from '../../support/dev-process.ts';
import type { NamedSite } from '../../support/linked-sites.ts';

/** Each site is named after its catalog. */
export const siteNames = ['sqlite', 'postgres', 'etcd'] as const;
export type SiteName = (typeof siteNames)[number];

export type Site = NamedSite & { readonly nodes: readonly SiteNode[] };

const key = { accessKeyId: 'ADMIN', secretAccessKey: 'secret-of-the-group' };

/** Returns undefined if the sites can run here, otherwise the reason. */
export function whyNoSites(): string | undefined {
  return whyNoNetwork() ?? whyNoPostgres() ?? whyNoEtcd();
}

export class SiteNode {
  readonly machine: Machine;
  readonly dir: string;
  readonly target: S3Target;
  readonly client: S3Client;
  readonly #programs: CopysetProgram[] = [];

  constructor(machine: Machine) {
    this.machine = machine;
    this.dir = join(machine.files, 'data');
    this.target = { ...key, endpoint: `http://${machine.address}:9000` };
    this.client = new S3Client(this.target);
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

  /** What the node reports about the link to the replica. Returns undefined if it does not answer. */
  async link(bucket: string, replica: Site): Promise<LinkStatus | undefined> {
    const asking = connectAdmin(this.dir).status({}, { signal: AbortSignal.timeout(10_000) });
    const { replication = [] } = (await asking.catch(() => undefined)) ?? {};
    return replication.find((each) => each.bucket === bucket)?.links.find(({ to }) => to === replica.name);
  }
}

/** Resolves when all nodes are ready. They end with the network. */
export async function startSite(network: Network, name: SiteName, nodeCount: number): Promise<Site> {
  const launchDatabase = { sqlite: undefined, postgres: launchSinglePostgres, etcd: launchSingleEtcd }[name];
  const catalog = launchDatabase?.(await network.add(`${name}-catalog`));
  const nodes: SiteNode[] = [];
  for (let number = 1; number <= nodeCount; number++) {
    const machine = await network.add(`${name}-${number}`);
    const options = {
      dir: join(machine.local, 'data'),
      catalog,
      volumes: 3 / nodeCount,
      replicas: 3,
      listen: '0.0.0.0:9000',
      'metrics-listen': '0.0.0.0:9101',
      'site-listen': `${machine.address}:9200`,
      'root-access-key-id': key.accessKeyId,
      'root-secret-key-file': join(machine.local, 'secret'),
      'block-bytes': '1MiB',
      // Garbage collection must not take blocks that a replica still needs, however eager it is.
      'collect-period': '3s',
      'keep-deleted': '0ms',
    };
    await writeFile(join(machine.files, 'secret'), key.secretAccessKey);
    await writeFile(join(machine.files, 'copyset.yaml'), JSON.stringify(options));
    nodes.push(new SiteNode(machine));
  }
  await Promise.all(nodes.map((node) => node.start()));
  return { name, dir: nodes[0]?.dir ?? '', nodes };
}

/** Writes the logs into a temporary folder, and returns its path. */
export async function keepLogs(sites: readonly Site[]): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-logs-'));
  for (const { machine, log } of sites.flatMap(({ nodes }) => nodes))
    await writeFile(join(folder, `${machine.name}.log`), log);
  return folder;
}
