/** Installs and starts the machines of a plan. setup.ts then connects the sites and creates the buckets. */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { runHere } from '../../support/run-command.ts';
import { SlowLink } from '../../support/slow-link.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { until } from '../../support/until.ts';
import { configFile, type Host, type Network, systemDisk } from '../backends/backend.ts';
import { installEtcd, installPostgres } from './databases.ts';
import { Node } from './node.ts';
import { type DeploymentPlan, hubBucket, isManaged, mirrorBucket, type SitePlan } from './plan.ts';
import { namedKey } from './tenants.ts';

/** The drill of `key replace-root` changes the secret. */
export const rootKey = { accessKeyId: 'ADMIN', secretAccessKey: 'secret-of-the-group' };

export const adminPort = 9003;

/** Jobs whose default periods are hours must happen within a run. */
const shortPeriods = {
  'backup-schedule': '* * * * *',
  'collect-period': '8s',
  'keep-deleted': '0ms',
  'lost-after': '20s',
  'node-lost-after': '30s',
};

export type Site = {
  readonly name: string;
  readonly plan: SitePlan;
  readonly nodes: readonly Node[];
  /** The machines of the catalog's database. Members of etcd share those of the nodes. Managed etcd has none. */
  readonly database: readonly Host[];
  /** The options that all nodes of the site have in common. */
  readonly options: object;
  balancer?: Host;
};

export class Deployment {
  readonly plan: DeploymentPlan;
  readonly network: Network;
  readonly hosts: Host[] = [];
  readonly sites: Site[] = [];
  /** All requests for volumes in S3 pass through this link. */
  readonly engineLink = new SlowLink({ bytesPerSecond: Infinity, delayMs: 0 });

  constructor(plan: DeploymentPlan, network: Network) {
    this.plan = plan;
    this.network = network;
  }

  get nodes(): Node[] {
    return this.sites.flatMap(({ nodes }) => nodes);
  }

  site(name: string): Site {
    const site = this.sites.find((each) => each.name === name);
    if (site === undefined) throw new Error(`there is no site ${name}`);
    return site;
  }

  /** The path of a file that all machines see. */
  shared(...parts: string[]): string {
    return join(this.network.folder, ...parts);
  }

  /** Resolves when every node is ready. */
  async start(): Promise<void> {
    await writeFile(this.shared('secret'), rootKey.secretAccessKey);
    await writeFile(this.shared('certificate.pem'), testCertificate.cert);
    await writeFile(this.shared('key.pem'), testCertificate.key);
    await runHere('encryption', 'create-master-key', this.shared('master.key'));
    await runHere('encryption', 'create-key', namedKey, '--master-key-file', this.shared('master.key'));
    await runHere('backup', 'create-key', this.shared('backup.key'));
    const { sites, buckets, distance } = this.plan;
    if (distance !== undefined) await this.network.setDistance(distance);
    const needsArbiter = buckets.some(({ mode }) => mode === 'automatic failover');
    const arbiter = needsArbiter ? installEtcd([await this.addHost('arbiter', 'arbiter')]) : undefined;
    const volumeUrl = sites.some(({ hasS3Volumes }) => hasS3Volumes) ? await this.#startEngine() : undefined;
    for (const site of sites) this.sites.push(await this.#installSite(site, arbiter, volumeUrl));
    for (const host of this.hosts) host.boot();
    for (const node of this.nodes) await until(`${node.name} to be ready`, () => node.isReady(), { withinMs: 180_000 });
  }

  backupUrlOf(site: string): string {
    return this.shared(`backups-${site}`);
  }

  async addHost(name: string, location?: string): Promise<Host> {
    const host = await this.addUnlistedHost(name);
    if (location !== undefined) await this.locate(host, location);
    this.hosts.push(host);
    return host;
  }

  /** The machine is not among `hosts`, so no fault or recovery starts or stops it. */
  async addUnlistedHost(name: string): Promise<Host> {
    const host = await this.network.add(name);
    await host.installDisk(systemDisk, this.plan.systemDiskMiB ?? 1500);
    return host;
  }

  /** Each site is a location, and so is the arbiter. The plan's distance lies between any two of them. */
  async locate(host: Host, location: string): Promise<void> {
    if (this.plan.distance !== undefined) await this.network.locate(host, location);
  }

  /** Writes the configuration. The server starts when the machine boots. */
  async installNode(host: Host, site: string, options: object): Promise<Node> {
    const node = new Node(host, site);
    const common = {
      dir: host.path(systemDisk, 'data'),
      listen: '0.0.0.0:9000',
      'admin-listen': `0.0.0.0:${adminPort}`,
      'trusted-proxies': [this.network.ownAddress],
      'metrics-listen': '0.0.0.0:9101',
      'site-listen': `${host.address}:9200`,
      'balancer-host': host.address,
      'root-access-key-id': rootKey.accessKeyId,
      'root-secret-key-file': this.shared('secret'),
    };
    await writeFile(host.outerPath(configFile), JSON.stringify({ ...common, ...options }));
    host.servers.set('copyset', { program: 'copyset', args: ['serve', '--config', node.config] });
    return node;
  }

  /** Another Copyset is the S3 service. */
  async #startEngine(): Promise<(name: string) => string> {
    const host = await this.addHost('engine');
    const engine = await this.installNode(host, '', { volumes: 1, 'keep-deleted': '10s', 'collect-period': '30s' });
    host.boot();
    await until('the S3 service to be ready', () => engine.isReady());
    const hosts = { serverHost: host.address, relayHost: this.network.ownAddress };
    const endpoint = `http://${await this.engineLink.expose('far', 9000, hosts)}`;
    return await volumesIn({ ...rootKey, endpoint }, this.shared());
  }

  async #installSite(plan: SitePlan, arbiter?: string, volumeUrl?: (name: string) => string): Promise<Site> {
    const { name } = plan;
    const hosts: Host[] = [];
    for (const at of plan.nodes.keys()) hosts.push(await this.addHost(`${name}${at + 1}`, name));
    const { catalog, database } = await this.#installDatabase(plan, hosts);
    await mkdir(this.backupUrlOf(name));
    const s3Volume = (id: string) => ({ path: volumeUrl?.(`${name}-${id}`), domain: `site/zone/rack/${id}/volume` });
    const options = {
      catalog,
      arbiter,
      replicas: 3,
      differences: this.plan.differences,
      ...(this.plan.buckets.some(({ isMirrored }) => isMirrored) && (await this.#mirrorOptions(hosts[0] as Host))),
      threads: this.plan.threads,
      'block-bytes': '1MiB',
      'master-key-file': this.shared('master.key'),
      'backup-url': this.backupUrlOf(name),
      'backup-key-file': this.shared('backup.key'),
      ...(!this.plan.hasDefaultPeriods && shortPeriods),
      ...(isManaged(plan) && { 'catalog-copy-period': '10s' }),
      ...(plan.hasTls && { 'tls-cert': this.shared('certificate.pem'), 'tls-key': this.shared('key.pem') }),
      ...(plan.hasS3Volumes && { volumes: ['v1', 'v2', 'v3'].map(s3Volume) }),
      ...this.plan.options,
    };
    const nodes: Node[] = [];
    for (const [at, host] of hosts.entries()) {
      const volumes: string[] = [];
      for (const sizeMiB of plan.nodes[at] ?? []) volumes.push(await addDisk(host, sizeMiB));
      const [zone, rack] = plan.racks?.[at]?.split('/') ?? [];
      nodes.push(await this.installNode(host, name, { volumes, zone, rack, ...options }));
    }
    if (isManaged(plan)) await foundSite(nodes);
    return { name, plan, nodes, database, options };
  }

  async #mirrorOptions(upstream: Host): Promise<object> {
    await writeFile(this.shared('hub-token'), makeToken(rootKey, rootKey.secretAccessKey, hubBucket));
    return {
      'hub-upstream': `http://${upstream.address}:9000/_hf/${hubBucket}`,
      'hub-token-file': this.shared('hub-token'),
      'hub-token-namespaces': '*',
      'hub-bucket': mirrorBucket,
      'hub-refresh': '1s',
    };
  }

  async #installDatabase({ name, catalog }: SitePlan, hosts: readonly Host[]) {
    if (catalog === 'SQLite' || catalog === 'managed etcd') return { catalog: undefined, database: [] };
    if (catalog === 'etcd') return { catalog: installEtcd(hosts.slice(0, 3)), database: hosts.slice(0, 3) };
    const host = await this.addHost(`${name}-db`, name);
    return { catalog: await installPostgres(host), database: [host] };
  }
}

/** Runs `node init` on the first machine, and `node join` on the others. */
async function foundSite(nodes: readonly Node[]): Promise<void> {
  let invitation: string | undefined;
  for (const node of nodes) {
    const verb = invitation === undefined ? 'init --tls off' : `join ${invitation}`;
    const flags = `--node-listen ${node.host.address}:9001 --no-start --json`;
    const { code, out, err } = await node.paste(`copyset node ${verb} ${flags}`, 180_000);
    if (code !== 0) throw new Error(`copyset node ${verb} failed on ${node.name}: ${err}`);
    invitation ??= JSON.parse(out).invitation;
    node.host.boot();
  }
}

/** Mounts one more disk, and returns the path for a volume on it. */
export async function addDisk(host: Host, sizeMiB = 600): Promise<string> {
  const disk = `disk${host.disks.size}`;
  await host.installDisk(disk, sizeMiB);
  return host.path(disk, 'copyset');
}

/** Names the zone or the rack in which the node really stands, whatever `status` believes. */
export function domainOf({ plan, nodes }: Site, node: Node, level: 'zone' | 'rack'): string | undefined {
  const rack = plan.racks?.[nodes.indexOf(node)];
  return level === 'rack' ? rack : rack?.split('/')[0];
}

export function hostsOf({ nodes, database }: Site): Host[] {
  return [...new Set([...nodes.map(({ host }) => host), ...database])];
}

/** Asks one node after the other. Returns undefined if none answers. */
export async function askSite({ nodes }: Pick<Site, 'nodes'>) {
  for (const node of nodes) {
    const status = await node.status();
    if (status !== undefined) return { node, status };
  }
  return undefined;
}
