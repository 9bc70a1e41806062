/**
 * A site whose nodes run `copyset serve` on real or simulated machines of their own. Their configuration names neither
 * a node nor a port between nodes.
 */

import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { assert } from '../../../../src/base/assert.ts';
import { type AdminClient, connectAdmin } from '../../../../src/clients/admin/client.ts';
import type { StoreStatus } from '../../../../src/contracts/admin/contract.ts';
import { S3Client } from '../../../support/client.ts';
import { CopysetProgram, whenReady } from '../../../support/dev-process.ts';
import { volumesIn } from '../../../support/remote-volumes.ts';
import { testCertificate } from '../../../support/test-certificate.ts';
import { whole } from '../../../support/whole.ts';
import type { Database } from './databases.ts';
import type { AnyMachine } from './machine.ts';
import type { SiteNetwork } from './network.ts';

export type SiteSettings = {
  readonly nodes: number;
  /** The number of disks in each node, or three volumes at an S3 endpoint that all nodes reach. */
  readonly volumes: number | 'engine';
  readonly tls: boolean;
  /** Further options for the configuration file. */
  readonly options: Readonly<Record<string, string | number>>;
};

const key = { accessKeyId: 'ADMIN', secretAccessKey: 'secret-of-the-site' };
/** A load balancer waits this long for an answer. */
const checkMs = 1_000;
/** The limit for everything that must happen sooner or later. It is meant for an overloaded machine. */
export const patiently = { timeout: 120_000, interval: 300 };

export class SiteNode {
  readonly name: string;
  readonly machine: AnyMachine;
  readonly admin: AdminClient;
  readonly #config: string;
  readonly #tls: boolean;
  readonly #programs: CopysetProgram[] = [];
  #clockAheadMs = 0;

  constructor(machine: AnyMachine, { config, tls }: { readonly config: string; readonly tls: boolean }) {
    this.name = machine.name;
    this.machine = machine;
    this.#config = config;
    this.#tls = tls;
    this.admin = connectAdmin(join(machine.files, 'data'));
  }

  /** The log of all its starts. */
  get log(): string {
    return this.#programs.map(({ err }) => err).join('');
  }

  /** A new client, whose clock agrees with that of the node. `host` can be the address of a load balancer. */
  client(host = this.machine.address): S3Client {
    const endpoint = `${this.#tls ? 'https' : 'http'}://${host}:9000`;
    const ca = this.#tls ? testCertificate.cert : undefined;
    return new S3Client({ ...key, endpoint, ca, wallMs: () => Date.now() + this.#clockAheadMs });
  }

  setClock(aheadMs: number): void {
    assert(this.machine.setClock !== undefined, 'the machine is simulated');
    this.machine.setClock(aheadMs);
    this.#clockAheadMs = aheadMs;
  }

  /** Returns before the node serves. */
  start(...args: readonly string[]): void {
    const { under } = this.machine;
    this.#programs.push(new CopysetProgram(['serve', '--config', this.#config, ...args], { under }));
  }

  /** Sends SIGTERM, and returns the exit code. */
  async stop(): Promise<number | null | undefined> {
    this.machine.signal('SIGTERM');
    return await this.#programs.at(-1)?.ended;
  }

  /** What a load balancer finds out. */
  async isReady(): Promise<boolean> {
    const asking = fetch(`http://${this.machine.address}:9101/readyz`, { signal: AbortSignal.timeout(checkMs) });
    return (await asking.then((response) => response.text()).catch(() => undefined)) === 'ok\n';
  }

  /** Returns undefined if the node does not answer. */
  status(): Promise<StoreStatus | undefined> {
    return this.admin.status({}, { signal: AbortSignal.timeout(10_000) }).catch(() => undefined);
  }
}

export class Site {
  readonly network: SiteNetwork;
  readonly database: Database;
  readonly nodes: readonly SiteNode[];
  /** The machine with the S3 endpoint, if the volumes are there. */
  readonly engine: AnyMachine | undefined;
  readonly #volumes: number;

  private constructor(deps: Pick<Site, 'network' | 'database' | 'nodes' | 'engine'>, volumes: number) {
    this.network = deps.network;
    this.database = deps.database;
    this.nodes = deps.nodes;
    this.engine = deps.engine;
    this.#volumes = volumes;
  }

  /** Installs the nodes, but does not start them. They end with the network. */
  static async install(network: SiteNetwork, database: Database, settings: SiteSettings): Promise<Site> {
    const names = Array.from({ length: settings.nodes }, (_, at) => `node${at + 1}`);
    const machines = await Promise.all(names.map((name) => network.add(name)));
    const disks = Array.from({ length: Number(settings.volumes) || 0 }, (_, at) => `disk${at + 1}`);
    for (const { files } of machines) for (const disk of disks) await mkdir(join(files, disk));
    const engine = settings.volumes === 'engine' ? await network.add('engine') : undefined;
    const shared = engine && (await startEngine(engine, network));
    const write = async (name: string, text: string) => {
      await writeFile(join(network.folder, name), text);
      return join(network.folder, name);
    };
    const certificate = {
      'tls-cert': await write('certificate.pem', testCertificate.cert),
      'tls-key': await write('key.pem', testCertificate.key),
    };
    const options = {
      catalog: database.url,
      listen: '0.0.0.0:9000',
      'metrics-listen': '0.0.0.0:9101',
      'root-access-key-id': key.accessKeyId,
      'root-secret-key-file': await write('secret', key.secretAccessKey),
      ...(settings.tls ? certificate : {}),
      ...settings.options,
    };
    const nodes: SiteNode[] = [];
    for (const machine of machines) {
      const volumes = shared ?? disks.map((disk) => join(machine.local, disk, 'copyset'));
      const text = JSON.stringify({ dir: join(machine.local, 'data'), volumes, ...options });
      nodes.push(new SiteNode(machine, { config: await write(`${machine.name}.yaml`, text), tls: settings.tls }));
    }
    return new Site({ network, database, nodes, engine }, shared?.length ?? disks.length * nodes.length);
  }

  /** Waits until every node is ready, and reaches all other nodes and all volumes. */
  async whole(): Promise<void> {
    const viewOf = async (node: SiteNode) => {
      const status = await node.status();
      const nodes = status?.nodes?.filter(({ state, cannotReach }) => state === 'up' && cannotReach.length === 0);
      const volumes = status?.volumes.filter(({ state }) => state === 'active');
      return { isReady: await node.isReady(), nodes: nodes?.length, volumes: volumes?.length, says: status?.problems };
    };
    const whole = { isReady: true, nodes: this.nodes.length, volumes: this.#volumes, says: expect.anything() };
    await expect.poll(() => Promise.all(this.nodes.map(viewOf)), patiently).toEqual(this.nodes.map(() => whole));
  }

  /** Waits until every node says that all data has three copies. */
  async safe(): Promise<void> {
    await this.whole();
    const safe = { safety: whole, copies: 3, underReplicatedBlocks: 0, survives: { volumes: 2 } };
    for (const node of this.nodes) await expect.poll(() => node.status(), patiently).toMatchObject(safe);
  }

  async coordinator(): Promise<SiteNode | undefined> {
    const name = (await this.nodes[0]?.status())?.nodes?.find(({ isCoordinator }) => isCoordinator)?.name;
    return this.nodes.find((node) => node.name === name);
  }
}

/** Starts another Copyset as the S3 endpoint. Each of the volumes stands for an engine of its own. */
async function startEngine({ address, local, under }: AnyMachine, { folder }: SiteNetwork): Promise<readonly object[]> {
  const args = ['dev', '--json', '--listen', `${address}:9000`, '--dir', join(local, 'data'), '--volumes', '1'];
  const { ready } = await whenReady(new CopysetProgram(args, { under }));
  const urlOf = await volumesIn(ready, folder);
  return ['v1', 'v2', 'v3'].map((name) => ({ path: urlOf(name), domain: `site/zone/rack/engine-${name}/volume` }));
}
