/** A site with managed etcd, built with the commands that a user runs. Each node has a loopback address of its own. */
import { randomInt } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3Client } from '@aws-sdk/client-s3';
import { runProgram } from '../../../src/cli/program.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { readSiteFile, type SiteFile } from '../../../src/store/startup/site/site-file.ts';
import { CopysetProgram, type Launch, type Ran } from '../../support/dev-process.ts';
import { until } from '../../support/until.ts';

/** Runs a command in this process, which saves the second that a new one needs to start. */
export async function runHere(...args: readonly string[]): Promise<Ran> {
  const [out, err]: [string[], string[]] = [[], []];
  const code = await runProgram(args, {
    out: (text) => void out.push(text),
    outBytes: async (bytes) => void out.push(Buffer.from(bytes).toString()),
    err: (text) => void err.push(text),
    outIsTerminal: false,
    errIsTerminal: false,
    environment: {},
  });
  return { code, out: out.join(''), err: err.join('') };
}

export class Machine {
  readonly name: string;
  /** Has the data directory and the disks. */
  readonly root: string;
  readonly directory: string;
  readonly volumes: readonly string[];
  host: string;
  /** The latest `copyset serve`. Its `err` is the log. */
  program: CopysetProgram | undefined;
  readonly #site: ManagedSite;

  constructor(site: ManagedSite, name: string, host: string) {
    this.#site = site;
    this.name = name;
    this.host = host;
    this.root = join(site.root, name);
    this.directory = join(this.root, 'data');
    this.volumes = Array.from({ length: site.options.disks ?? 2 }, (_, at) => join(this.root, `disk${at + 1}`));
  }

  get endpoint(): string {
    return `http://${this.host}:${s3Port}`;
  }

  /** The flags for `node init` and `node join`. */
  get flags(): string[] {
    return [
      '--node-name',
      this.name,
      '--listen',
      `${this.host}:${s3Port}`,
      '--volumes',
      this.volumes.join(),
      '--no-start',
    ];
  }

  /** Runs a command with this node's `--dir`. */
  run(...args: readonly string[]): Promise<Ran> {
    return runHere(...args, '--dir', this.directory);
  }

  /** Runs a command that must succeed, and returns the last line of its `--json`. */
  async json<T = Record<string, string>>(...args: readonly string[]): Promise<T> {
    const { code, out, err } = await this.run(...args, '--json');
    if (code !== 0) throw new Error(`\`copyset ${args.join(' ')}\` ended with ${code}: ${out}${err}`);
    return JSON.parse(out.trim().split('\n').at(-1) ?? '');
  }

  /** Starts `copyset serve`, and does not wait. */
  launch(args: readonly string[] = [], launch: Launch = {}): CopysetProgram {
    const flags = ['--dir', this.directory, '--json', '--threads', '0', ...(this.#site.options.serve ?? []), ...args];
    this.program = new CopysetProgram(['serve', ...flags], launch);
    return this.program;
  }

  /** Resolves when the node serves, which needs a quorum. */
  async start(args: readonly string[] = [], launch: Launch = {}): Promise<void> {
    await this.launch(args, launch).printed('\n');
  }

  /** The node's etcd ends with it, after SIGKILL a moment later. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.program?.signal(signal);
    await this.program?.ended;
  }

  /** Kills the node, and deletes its data directory and its disks. */
  async destroy(): Promise<void> {
    await this.stop('SIGKILL');
    await rm(this.root, { recursive: true, force: true, maxRetries: 10 });
  }

  status(): Promise<StoreStatus> {
    return connectAdmin(this.directory).status();
  }

  file(): Promise<SiteFile> {
    return readSiteFile(this.directory);
  }

  /** Returns a client with the root key. By default, it makes no retries. */
  s3({ maxAttempts = 1 } = {}): S3Client {
    const credentials = { ...this.#site.rootKey };
    return new S3Client({
      endpoint: this.endpoint,
      region: 'us-east-1',
      forcePathStyle: true,
      credentials,
      maxAttempts,
    });
  }
}

const s3Port = 19_000;

/** The flags with which `node init` suits the clients of these tests. */
export const plainHttp = ['--tls', 'off'] as const;

export type SiteOptions = {
  /** The number of disks of each node; by default 2. */
  readonly disks?: number;
  /** More flags for every `copyset serve`. */
  readonly serve?: readonly string[];
};

/** `await using` kills all nodes and deletes their files. */
export class ManagedSite {
  readonly root: string;
  readonly options: SiteOptions;
  readonly machines: Machine[] = [];
  invitation = '';
  rootKey = { accessKeyId: '', secretAccessKey: '' };
  readonly #network = `127.${randomInt(1, 255)}.${randomInt(1, 255)}`;

  /** Returns a site without machines. */
  static async create(options: SiteOptions = {}): Promise<ManagedSite> {
    return new ManagedSite(await mkdtemp(join(tmpdir(), 'copyset-managed-')), options);
  }

  constructor(root: string, options: SiteOptions) {
    this.root = root;
    this.options = options;
  }

  /** Returns the machine of this name. A new one is empty. */
  machine(name: string): Machine {
    const known = this.machines.find((each) => each.name === name);
    if (known !== undefined) return known;
    const machine = new Machine(this, name, `${this.#network}.${this.machines.length + 1}`);
    this.machines.push(machine);
    return machine;
  }

  /** Runs `node init`, and starts the node. */
  async init(name: string, ...flags: readonly string[]): Promise<Machine> {
    const machine = this.machine(name);
    const {
      invitation = '',
      accessKeyId = '',
      secretAccessKey = '',
    } = await machine.json('node', 'init', ...machine.flags, ...plainHttp, ...flags);
    this.invitation = invitation;
    this.rootKey = { accessKeyId, secretAccessKey };
    await machine.start();
    return machine;
  }

  /** Runs `node join` with the latest invitation, and starts the node. */
  async join(name: string, ...flags: readonly string[]): Promise<Machine> {
    const machine = this.machine(name);
    await machine.json('node', 'join', this.invitation, ...machine.flags, ...flags);
    await machine.start();
    return machine;
  }

  async invite(machine: Machine): Promise<void> {
    this.invitation = (await machine.json('node', 'invite')).invitation ?? '';
  }

  /** Waits until each of the machines has recorded this many voters. */
  async untilVoters(count: number, machines: readonly Machine[] = this.machines): Promise<void> {
    const files = () => Promise.all(machines.map((machine) => machine.file()));
    await until(`${count} voters`, async () => (await files()).every(({ voters }) => voters.length === count));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.machines.map((machine) => machine.destroy()));
    await rm(this.root, { recursive: true, force: true });
  }
}
