/** Nodes that are started with `copyset serve` on a given catalog, each with its own options. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFailed } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, type Launch } from '../../support/dev-process.ts';
import type { AnyMachine } from './machines/machine.ts';

export type NodeChoices = Launch & {
  readonly args?: readonly string[];
  /** By default, the node listens on a free port of the test's own machine. */
  readonly machine?: AnyMachine;
  readonly port?: number;
  /** By default, those of the site. */
  readonly catalog?: string;
  readonly secret?: string;
};

export type ServedNode = {
  readonly name: string;
  readonly directory: string;
  readonly program: CopysetProgram;
  readonly client: S3Client;
  readonly endpoint: string;
  readonly metrics: string;
  readonly admin: string;
  status(): Promise<StoreStatus>;
  /** Resolves when the process has ended. */
  stop(signal?: NodeJS.Signals): Promise<void>;
};

export class ServedSite {
  readonly folder: string;
  readonly #catalog: string | undefined;
  readonly #programs: CopysetProgram[] = [];
  key = { accessKeyId: 'NODES', secretAccessKey: 'secret-of-the-site' };

  private constructor(folder: string, catalog: string | undefined) {
    this.folder = folder;
    this.#catalog = catalog;
  }

  /** Without a catalog, each node is a single server. */
  static async create(catalog?: string): Promise<ServedSite> {
    return new ServedSite(await mkdtemp(join(tmpdir(), 'copyset-site-')), catalog);
  }

  /** Starts the process, but does not wait until it is ready. */
  async launch(name: string, choices: NodeChoices = {}): Promise<CopysetProgram> {
    const { args = [], catalog = this.#catalog, secret = this.key.secretAccessKey, port = 0 } = choices;
    const { address = '127.0.0.1', under = choices.under ?? [] } = choices.machine ?? {};
    const secretFile = join(this.folder, `${name}-secret`);
    await writeFile(secretFile, secret);
    const own = ['--dir', join(this.folder, name), '--node-name', name, '--log-level', 'warn'];
    if (catalog !== undefined) own.push('--catalog', catalog);
    const ports = ['--listen', `${address}:${port}`, '--metrics-listen', `${address}:0`];
    const key = ['--root-access-key-id', this.key.accessKeyId, '--root-secret-key-file', secretFile];
    const program = new CopysetProgram(['serve', '--json', ...own, ...ports, ...key, ...args], { ...choices, under });
    this.#programs.push(program);
    onTestFailed(
      () => void process.stderr.write(`The end of the log of node ${name}:\n${program.err.slice(-4_000)}\n`),
    );
    return program;
  }

  async start(name: string, choices: NodeChoices = {}): Promise<ServedNode> {
    const program = await this.launch(name, choices);
    await program.printed('\n');
    const { endpoint, metrics, admin, directory } = JSON.parse(program.out) as Record<
      'endpoint' | 'metrics' | 'admin' | 'directory',
      string
    >;
    const secretAccessKey = choices.secret ?? this.key.secretAccessKey;
    return {
      name,
      directory,
      program,
      endpoint,
      metrics,
      admin,
      client: new S3Client({ ...this.key, secretAccessKey, endpoint }),
      status: () => connectAdmin(directory).status({}),
      stop: async (signal = 'SIGTERM') => {
        program.signal(signal);
        await program.ended;
      },
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const program of this.#programs) program.signal('SIGKILL');
    await Promise.all(this.#programs.map(({ ended }) => ended));
    await rm(this.folder, { recursive: true, force: true });
  }
}
