/**
 * The processes of an upgrade: the site `east` with three nodes and backups, the single server `west`, and an edge of
 * `east`. Each keeps its ports when it restarts with another program. A program is the directory of a version.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFailed } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { freePorts } from '../../../tools/engines/child.ts';
import { ServedSite } from '../../store/cluster/served-site.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram } from '../../support/dev-process.ts';

export const nodes = ['node0', 'node1', 'node2'] as const;
export const members = [...nodes, 'west', 'edge'] as const;
export type Member = (typeof members)[number];

/** `runs` has a synchronous standby, and both sites write to `results`. */
export const buckets = ['models', 'runs', 'results'] as const;

/** Garbage is deleted within seconds, so that each version collects while the other one writes. */
const collecting = ['--collect-period', '15s', '--keep-deleted', '5s'];

type Key = { readonly accessKeyId: string; readonly secretAccessKey: string };

/** Runs a command of a program, expects it to succeed, and returns its last line. */
export async function runWith<Result>(program: string, ...args: readonly string[]): Promise<Result> {
  const command = new CopysetProgram([...args, '--json'], { root: program });
  expect(await command.ended, `copyset ${args.join(' ')}: ${command.out.slice(-2_000)}${command.err}`).toBe(0);
  return JSON.parse(command.out.trim().split('\n').at(-1) || '{}') as Result;
}

export class Installation {
  readonly servers: ServedSite;
  readonly #catalog: string;
  readonly #ports: readonly number[];
  readonly #running = new Map<Member, { readonly program: string; readonly process: CopysetProgram }>();
  #edge: (Key & { readonly token: string }) | undefined;

  private constructor(servers: ServedSite, catalog: string, ports: readonly number[]) {
    this.servers = servers;
    this.#catalog = catalog;
    this.#ports = ports;
  }

  static async create(catalog: string): Promise<Installation> {
    const installation = new Installation(await ServedSite.create(), catalog, await freePorts(2 * members.length));
    await mkdir(installation.path('backups'));
    await writeFile(installation.path('backup-key'), randomBytes(32).toString('hex'));
    return installation;
  }

  path(name: string): string {
    return join(this.servers.folder, name);
  }

  /** Starts everything, and connects it with the commands of this program. */
  async setUp(program: string): Promise<void> {
    await Promise.all([...nodes, 'west' as const].map((member) => this.start(member, program)));
    const { invitation } = await this.run<{ invitation: string }>('node0', 'site', 'invite', 'west', '--as', 'east');
    await this.run('west', 'site', 'join', invitation);
    using client = this.client('node0');
    for (const bucket of buckets) await client.createBucket(bucket);
    await this.run('node0', 'bucket', 'quota', 'models', '10GiB');
    const modes = { models: [], runs: ['--standby', 'west'], results: ['--multi-primary'] };
    for (const bucket of buckets)
      await this.run('node0', 'bucket', 'replicate', bucket, '--sites', 'east,west', ...modes[bucket]);
    this.#edge = await this.run('node0', 'edge', 'add', 'paris', '--buckets', buckets.join(','));
    await this.start('edge', program);
  }

  /** Runs a command with the program of a member, for its directory. */
  run<Result>(member: Member, ...args: readonly string[]): Promise<Result> {
    return runWith(present(this.#running.get(member), member).program, ...args, '--dir', this.path(member));
  }

  admin(member: Member): ReturnType<typeof connectAdmin> {
    return connectAdmin(this.path(member));
  }

  /** By default, the client of the edge has the edge's key, and the others have the root key. */
  client(member: Member, key: Key = member === 'edge' ? present(this.#edge, 'the edge') : this.servers.key): S3Client {
    return new S3Client({ ...key, endpoint: `http://${this.#address(member, 0)}`, timeoutMs: 60_000 });
  }

  /** Rejects with the log of the process if it ends instead of getting ready. */
  async start(member: Member, program: string): Promise<void> {
    const process = await this.#launch(member, program);
    this.#running.set(member, { program, process });
    await process.printed('\n');
  }

  async stop(member: Member): Promise<void> {
    const { process } = present(this.#running.get(member), member);
    process.signal('SIGTERM');
    expect(await process.ended, `the exit code of ${member}`).toBe(0);
  }

  #address(member: Member, offset: 0 | 1): string {
    return `127.0.0.1:${this.#ports[2 * members.indexOf(member) + offset]}`;
  }

  async #launch(member: Member, root: string): Promise<CopysetProgram> {
    const listen = ['--listen', this.#address(member, 0)];
    if (member === 'edge') {
      const own = ['--dir', this.path('edge'), '--token', present(this.#edge, 'the edge').token, '--budget', '1GiB'];
      const quiet = ['--metrics-listen', '127.0.0.1:0', '--log-level', 'warn'];
      const edge = new CopysetProgram(['edge', 'serve', '--json', ...own, ...listen, ...quiet], { root });
      onTestFailed(() => void process.stderr.write(`The end of the log of the edge:\n${edge.err.slice(-4_000)}\n`));
      return edge;
    }
    const args = [...listen, '--site-listen', this.#address(member, 1), '--mass-delete-percent', '0', ...collecting];
    if (member === 'west') return this.servers.launch(member, { root, args: [...args, '--volumes', '3'] });
    args.push('--volumes', '2', '--backup-url', this.path('backups'), '--backup-key-file', this.path('backup-key'));
    args.push('--backup-schedule', 'off', '--drill-schedule', 'off');
    return this.servers.launch(member, { root, args, catalog: this.#catalog });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const edge = this.#running.get('edge')?.process;
    edge?.signal('SIGKILL');
    await edge?.ended;
    await this.servers[Symbol.asyncDispose]();
  }
}
