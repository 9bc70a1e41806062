/** Runs `copyset dev --nodes` as a user does, and kills, pauses and restarts its nodes. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { vi } from 'vitest';
import { type AdminClient, connectAdmin } from '../../src/clients/admin/client.ts';
import { S3Client } from './client.ts';
import { type CopysetProgram, launchDev, type Ready } from './dev-process.ts';
import { type CommandResult, runCommand } from './run-command.ts';
import { testCertificate } from './test-certificate.ts';

export type NodeLine = { readonly name: string; readonly endpoint: string; readonly pid: number };
export type SiteReady = Ready & { readonly nodes: readonly NodeLine[] };
export type NodeEvent = NodeLine & { readonly event: 'up' | 'down'; readonly reason?: string };

/** Starting a node takes a second or two, but much longer on a busy machine. */
export const patiently = { timeout: 90_000, interval: 100 };

/** Starts three nodes in a temporary directory. A node that has ended stays down until `restartNodes` is called. */
export async function startDevSite(...args: readonly string[]): Promise<DevSite> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-site-'));
  const removeFolder = () => rm(folder, { recursive: true });
  try {
    return await openDevSite(join(folder, 'site'), ['--nodes', '3', '--restart-after', '1h', ...args], removeFolder);
  } catch (error) {
    await removeFolder();
    throw error;
  }
}

/** Runs `copyset dev` with exactly these arguments, on free ports. `cleanUp` is called after the site has ended. */
export async function openDevSite(
  directory: string,
  args: readonly string[],
  cleanUp?: () => Promise<void>,
): Promise<DevSite> {
  const program = launchDev(directory, args);
  await program.printed('\n');
  return new DevSite(directory, program, cleanUp);
}

/** `await using` kills the site. */
export class DevSite {
  readonly directory: string;
  /** The parent process. Its `ended` resolves only when the nodes have ended too, because they share its stderr. */
  readonly program: CopysetProgram;
  readonly ready: SiteReady;
  /** Most tests need exactly three nodes, so the type promises that many. */
  readonly nodes: readonly [DevNode, DevNode, DevNode, ...DevNode[]];
  readonly #cleanUp: (() => Promise<void>) | undefined;
  hasEnded = false;

  constructor(directory: string, program: CopysetProgram, cleanUp?: () => Promise<void>) {
    this.directory = directory;
    this.program = program;
    this.#cleanUp = cleanUp;
    this.ready = JSON.parse(program.out.split('\n')[0] ?? '') as SiteReady;
    this.nodes = this.ready.nodes.map((line) => new DevNode(this, line)) as unknown as DevSite['nodes'];
    void program.ended.then(() => {
      this.hasEnded = true;
    });
  }

  /** The lines that were printed after the first one. */
  get events(): NodeEvent[] {
    const lines = this.program.out.split('\n').slice(1, -1);
    return lines.map((line) => JSON.parse(line) as NodeEvent);
  }

  /** Runs a command on the site's directory, which selects a node that is up. */
  command(...args: readonly string[]): Promise<CommandResult> {
    return runCommand([...args, '--dir', this.directory]);
  }

  /** Starts the nodes that have ended, and waits until they serve clients. */
  async restartNodes(): Promise<void> {
    this.program.signal('SIGUSR2');
    await vi.waitUntil(() => this.nodes.every((node) => node.isRunning), patiently);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) node.release();
    this.program.signal('SIGKILL');
    await this.program.ended;
    await this.#cleanUp?.();
  }
}

export class DevNode {
  readonly name: string;
  readonly endpoint: string;
  readonly directory: string;
  readonly admin: AdminClient;
  /** A client with the root key. */
  readonly s3: S3Client;
  readonly #site: DevSite;
  readonly #firstPid: number;
  readonly #clients: S3Client[] = [];
  #isPaused = false;

  constructor(site: DevSite, { name, endpoint, pid }: NodeLine) {
    this.#site = site;
    this.name = name;
    this.endpoint = endpoint;
    this.#firstPid = pid;
    this.directory = join(site.directory, 'nodes', name);
    this.admin = connectAdmin(this.directory);
    this.s3 = this.clientWith(site.ready);
  }

  get pid(): number {
    return this.#lastEvent?.pid ?? this.#firstPid;
  }

  get isRunning(): boolean {
    return this.#lastEvent?.event !== 'down';
  }

  /** With TLS, the site must use `testCertificate`. */
  clientWith({ accessKeyId, secretAccessKey }: Pick<Ready, 'accessKeyId' | 'secretAccessKey'>): S3Client {
    const ca = this.endpoint.startsWith('https:') ? testCertificate.cert : undefined;
    const client = new S3Client({ endpoint: this.endpoint, accessKeyId, secretAccessKey, ca });
    this.#clients.push(client);
    return client;
  }

  /** Runs a command on this node. */
  command(...args: readonly string[]): Promise<CommandResult> {
    return runCommand([...args, '--dir', this.directory]);
  }

  /** Resolves when the process has ended. SIGTERM stops it cleanly. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const before = this.#site.events.length;
    process.kill(this.pid, signal);
    this.#isPaused = false;
    const isDown = ({ name, event }: NodeEvent) => name === this.name && event === 'down';
    await vi.waitUntil(() => this.#site.events.slice(before).some(isDown), { ...patiently, interval: 10 });
  }

  pause(): void {
    process.kill(this.pid, 'SIGSTOP');
    this.#isPaused = true;
  }

  resume(): void {
    if (this.#isPaused && !this.#site.hasEnded) process.kill(this.pid, 'SIGCONT');
    this.#isPaused = false;
  }

  /** Closes the clients, and lets a paused node notice the end of its parent. */
  release(): void {
    for (const client of this.#clients) client[Symbol.dispose]();
    this.resume();
  }

  get #lastEvent(): NodeEvent | undefined {
    return this.#site.events.findLast(({ name }) => name === this.name);
  }
}
