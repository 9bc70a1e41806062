/** The processes of one setup, which any release can run. They are used only as a client or an operator would. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, realpathSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { present } from '../../../../src/base/assert.ts';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { findPostgres, startLocalPostgres } from '../../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { S3Client } from '../../../support/client.ts';
import { CopysetProgram, type Ran } from '../../../support/dev-process.ts';
import { runWithText } from '../../../support/run-command.ts';
import { until } from '../../../support/until.ts';
import { scratchFolder } from '../baseline/examples.ts';
import { type Ability, has, programOf } from './releases.ts';

/** What a release needs for each setup. Stored examples contain addresses that follow from the order, so keep it. */
const needs = {
  server: undefined,
  sha256: 'sha256Names',
  's3-volumes': 's3Volumes',
  etcd: 'sharedCatalogs',
  postgres: 'sharedCatalogs',
  'managed-etcd': 'managedEtcd',
  'two-sites': 'sites',
} as const satisfies Record<string, Ability | undefined>;
export type Setup = keyof typeof needs;
export const setups = Object.keys(needs) as Setup[];

export function setupsOf(release: string): Setup[] {
  return setups.filter((setup) => needs[setup] === undefined || has(release, needs[setup]));
}

/** Returns the reason why a setup cannot run on this machine, if there is one. */
export function whyNoSetup(setup: Setup): string | undefined {
  if (setup === 'postgres') return whyNoPostgres();
  return setup.endsWith('etcd') ? whyNoEtcd() : undefined;
}

/** `a` to `c` are the first site. `service` holds the volumes in S3, and `restored` is made from the backup. */
const members = ['a', 'b', 'c', 'west', 'edge', 'service', 'restored', 'webhook'] as const;
export type Member = (typeof members)[number];

export type Key = { readonly accessKeyId: string; readonly secretAccessKey: string };
export const rootKey: Key = { accessKeyId: 'EXAMPLEROOT', secretAccessKey: 'the-secret-of-the-examples' };
const environment = { AWS_ACCESS_KEY_ID: rootKey.accessKeyId, AWS_SECRET_ACCESS_KEY: rootKey.secretAccessKey };

/** Stands for the program of this working tree, where a release is expected. */
export const today = 'today';

export class Deployment {
  /** The release that has written the data. */
  readonly release: string;
  readonly setup: Setup;
  /** Stores keep the paths of targets, credentials and backups, so a setup is always in the same neutral folder. */
  readonly folder: string;
  /** The release that starts servers and runs commands from now on. */
  program: string;
  readonly #stack = new AsyncDisposableStack();
  readonly #running = new Map<Member, CopysetProgram>();
  #catalog: string | undefined;

  private constructor(release: string, setup: Setup) {
    this.release = release;
    this.program = release;
    this.setup = setup;
    this.folder = `/tmp/copyset-example-${setup}`;
  }

  /** Waits until no other run on this machine uses the folder and the addresses of the setup. The folder is empty. */
  static async reserve(release: string, setup: Setup): Promise<Deployment> {
    const all = new Deployment(release, setup);
    const lock = createServer();
    const tryLock = () =>
      once(lock.listen(`\0copyset-example-${setup}`), 'listening').then(
        () => true,
        () => false,
      );
    await until(`the folder ${all.folder}`, tryLock, { withinMs: 900_000 });
    all.#stack.defer(() => void lock.close());
    const remove = () => rm(all.folder, { recursive: true, force: true });
    await remove();
    await mkdir(all.folder, { mode: 0o700 });
    all.#stack.defer(remove);
    return all;
  }

  /** The servers of the first site. Before there were nodes, a shared catalog had one active server. */
  get nodes(): readonly Member[] {
    const isShared = this.setup === 'postgres' || this.setup.endsWith('etcd');
    return isShared && this.has('nodes') ? ['a', 'b', 'c'] : ['a'];
  }

  has(ability: Ability): boolean {
    // All volumes in S3 are in one failure domain, which is too few for fragments.
    return has(this.release, ability) && !(ability === 'erasure' && this.setup === 's3-volumes');
  }

  path(...names: readonly string[]): string {
    return join(this.folder, ...names);
  }

  /** Members store each other's addresses, so each setup has its own part of the loopback network. */
  host(member: Member): string {
    return `127.30.${setups.indexOf(this.setup) + 1}.${members.indexOf(member) + 1}`;
  }

  endpoint(member: Member): string {
    return `http://${this.host(member)}:19000`;
  }

  client(member: Member, key: Key = rootKey): S3Client {
    return new S3Client({ ...key, endpoint: this.endpoint(member), timeoutMs: 60_000 });
  }

  /** Starts what the store depends on, with the data that the folder has. */
  async startEngines(): Promise<void> {
    if (this.setup === 'etcd') {
      const etcd = this.#stack.adopt(await startEtcd(`--data-dir=${this.path('etcd')}`), (each) => each.stop());
      this.#catalog = `etcd://${etcd.endpoint}/copyset`;
    } else if (this.setup === 'postgres') {
      const directory = this.#stack.use(await scratchFolder()).path;
      this.#catalog = this.#stack.adopt(await startLocalPostgres({ directory }), (each) => each.stop()).url;
      if (existsSync(this.path('postgres.sql')))
        this.#runPostgres('psql', '--set=ON_ERROR_STOP=1', '--file', this.path('postgres.sql'));
    } else if (this.setup === 's3-volumes') await this.start('service');
  }

  /** Puts the data of the engines into the folder, once the store has stopped. */
  async saveEngines(): Promise<void> {
    if (this.setup === 'postgres') this.#runPostgres('pg_dump', '--no-owner', '--file', this.path('postgres.sql'));
    await this.stop('service');
  }

  /** Writes a file that only its owner may read, and returns its path. */
  async write(name: string, content: string): Promise<string> {
    await mkdir(dirname(this.path(name)), { recursive: true });
    await writeFile(this.path(name), content, { mode: 0o600 });
    return this.path(name);
  }

  get rootKeyFlags(): string[] {
    return ['--root-access-key-id', rootKey.accessKeyId, '--root-secret-key-file', this.path('root-secret')];
  }

  /** Starts a process, which is killed at the end, but does not wait for it. */
  launch(member: Member, ...flags: readonly string[]): CopysetProgram {
    const isToday = member === 'service' || this.program === today;
    const args = [...this.#commandOf(member), ...flags];
    const program = new CopysetProgram(args, isToday ? {} : { root: programOf(this.program) });
    this.#stack.defer(async () => {
      // A node that is killed would leave its etcd running for a moment.
      program.signal(this.setup === 'managed-etcd' ? 'SIGTERM' : 'SIGKILL');
      await program.ended;
    });
    return program;
  }

  /** Rejects with the log of the process if it ends instead of getting ready. */
  async start(member: Member, ...flags: readonly string[]): Promise<void> {
    const program = this.launch(member, ...flags);
    this.#running.set(member, program);
    await program.printed('\n');
  }

  async startNodes(): Promise<void> {
    await Promise.all(this.nodes.map((node) => this.start(node)));
  }

  async stop(...some: readonly Member[]): Promise<void> {
    for (const member of some) this.#running.get(member)?.signal('SIGTERM');
    for (const member of some) await this.#running.get(member)?.ended;
  }

  async kill(member: Member): Promise<void> {
    this.#running.get(member)?.signal('SIGKILL');
    await this.#running.get(member)?.ended;
  }

  /** The end of the log of each member's last process. */
  get logs(): string {
    const endOf = (log: string) =>
      log
        .split('\n')
        .filter((line) => !line.includes('"kind":"audit"'))
        .slice(-12);
    return [...this.#running].flatMap(([member, { err }]) => [`The log of ${member}:`, ...endOf(err)]).join('\n');
  }

  /** Runs a command for the directory of a member, or for none. */
  async attempt(member: Member | undefined, ...args: readonly string[]): Promise<Ran> {
    const all = [...args, '--json', ...(member === undefined ? [] : ['--dir', this.path(member)])];
    if (this.program === today) return runWithText(all, environment, false);
    const under = ['env', ...Object.entries(environment).map(([name, value]) => `${name}=${value}`)];
    const program = new CopysetProgram(all, { root: programOf(this.program), under });
    return { code: await program.ended, out: program.out, err: program.err };
  }

  /** Runs a command that must succeed, and returns its last line. */
  async run<Result>(member: Member | undefined, ...args: readonly string[]): Promise<Result> {
    const { code, out, err } = await this.attempt(member, ...args);
    if (code !== 0)
      throw new Error(`\`copyset ${args.join(' ')}\` of ${this.program} ended with ${code}: ${out}${err}`);
    return JSON.parse(out.trim().split('\n').at(-1) || '{}') as Result;
  }

  #runPostgres(name: string, ...args: readonly string[]): void {
    const programs = dirname(realpathSync(present(findPostgres(), 'PostgreSQL').initdb));
    execFileSync(join(programs, name), [...args, present(this.#catalog, 'the database')], { stdio: 'pipe' });
  }

  /** The old and the new program get the same command line. */
  #commandOf(member: Member): string[] {
    const host = this.host(member);
    const own = ['--json', '--dir', this.path(member), '--listen', `${host}:19000`, '--metrics-listen', `${host}:0`];
    if (member === 'edge') return ['edge', 'serve', ...own];
    const args = ['serve', ...own, '--threads', '0', '--log-level', 'warn'];
    if (this.setup !== 'managed-etcd' && member !== 'west') args.push(...this.rootKeyFlags);
    if (member === 'service') return [...args, '--volumes', '1'];
    if (this.has('encryption')) args.push('--master-key-file', this.path('master-key'));
    if (this.has('events'))
      args.push('--webhooks', `indexer=${this.endpoint('webhook')}/`, '--webhook-secrets', this.path('webhooks'));
    if (member === 'restored') return args;
    if (this.setup === 'two-sites') args.push('--site-listen', `${host}:19002`);
    if (this.#catalog !== undefined) args.push('--catalog', this.#catalog);
    if (this.#catalog !== undefined && this.has('nodes'))
      args.push('--node-name', member, '--node-listen', `${host}:19001`);
    return args;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stack.disposeAsync();
  }
}
