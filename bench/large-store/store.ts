/** A store of one real server with one volume, whose catalog is in SQLite, managed etcd or PostgreSQL. */
import { randomInt } from 'node:crypto';
import { appendFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { raceAbort } from '../../src/base/async/abort.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { managedCatalog } from '../../src/contracts/options/values.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { openDatabase } from '../../src/store/startup/catalog/shared-catalog.ts';
import { S3Client } from '../../test/support/client.ts';
import { CopysetProgram, copyset, type Ready, whenReady } from '../../test/support/dev-process.ts';
import { openStoppedCatalog } from '../../test/support/fill-catalog.ts';
import { whyNoEtcd } from '../../tools/engines/etcd.ts';
import { type LocalPostgres, startLocalPostgres } from '../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../tools/engines/postgres.ts';

export type CatalogKind = 'sqlite' | 'etcd' | 'postgres';

/** Only the first collection after a start is wanted, and it may delete at once. */
const serveFlags = ['--json', '--collect-period', '30d', '--keep-deleted', '0ms'];
/** PostgreSQL's defaults of 128 MB and 1 GB are meant for a small database. */
const postgresSettings = ['shared_buffers=2GB', 'max_wal_size=4GB'];

export class Store {
  readonly kind: CatalogKind;
  readonly folder: string;
  readonly directory: string;
  readonly volume: string;
  readonly admin: ReturnType<typeof connectAdmin>;
  readonly #host = `127.${randomInt(1, 255)}.${randomInt(1, 255)}.1`;
  #key = { accessKeyId: 'BENCH', secretAccessKey: 'only-for-this-run' };
  #flags: readonly string[] = [];
  #postgres: LocalPostgres | undefined;
  #program: CopysetProgram | undefined;
  #ready: Ready | undefined;

  constructor(kind: CatalogKind, folder: string) {
    this.kind = kind;
    this.folder = folder;
    this.directory = join(folder, 'data');
    this.volume = join(folder, 'volume');
    this.admin = connectAdmin(this.directory);
  }

  /** The log of the running server. */
  get log(): string {
    return this.#program?.err ?? '';
  }

  async create(signal: AbortSignal): Promise<void> {
    const place = ['--listen', `${this.#host}:19000`, '--volumes', this.volume, '--replicas', '1'];
    if (this.kind === 'etcd') {
      const missing = whyNoEtcd();
      if (missing !== undefined) throw new Error(missing);
      const { code, out, err } = await copyset(
        'node',
        'init',
        ...place,
        '--tls',
        'off',
        '--dir',
        this.directory,
        '--no-start',
        '--json',
      );
      if (code !== 0) throw new Error(err);
      this.#key = JSON.parse(out);
      return this.start(signal);
    }
    const secretFile = join(this.folder, 'secret');
    await writeFile(secretFile, this.#key.secretAccessKey, { mode: 0o600 });
    this.#flags = [
      ...place,
      ...['--admin-listen', `${this.#host}:19001`, '--metrics-listen', `${this.#host}:19002`],
      ...['--root-access-key-id', this.#key.accessKeyId, '--root-secret-key-file', secretFile],
    ];
    if (this.kind === 'postgres')
      this.#flags = [...this.#flags, '--catalog', await this.postgresUrl(), '--node-listen', `${this.#host}:19003`];
    return this.start(signal);
  }

  /** Starts PostgreSQL at the first call. */
  async postgresUrl(): Promise<string> {
    const missing = whyNoPostgres();
    if (missing !== undefined) throw new Error(missing);
    this.#postgres ??= await startLocalPostgres({
      directory: join(this.folder, 'postgres'),
      settings: postgresSettings,
    });
    return this.#postgres.url;
  }

  async start(signal: AbortSignal, flags: readonly string[] = []): Promise<void> {
    this.#program = new CopysetProgram(['serve', '--dir', this.directory, ...serveFlags, ...this.#flags, ...flags]);
    this.#ready = (await raceAbort(whenReady(this.#program), signal)).ready;
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.#program?.signal(signal);
    await this.#program?.ended;
    await appendFile(join(this.folder, 'server.log'), this.log);
    this.#program = undefined;
  }

  client(): S3Client {
    return new S3Client({ ...this.#key, endpoint: `http://${this.#host}:19000` });
  }

  async scrape(): Promise<string> {
    return (await fetch(`${this.#ready?.metrics}/metrics`)).text();
  }

  async metric(name: string): Promise<number> {
    return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(await this.scrape())?.[1]);
  }

  /** Opens the catalog in this process. The server is stopped first, unless it runs the database. */
  async openCatalog(): Promise<{ readonly kv: Kv; close(): Promise<void> }> {
    if (this.kind === 'etcd') return openDatabase(managedCatalog, this.directory);
    await this.stop();
    if (this.kind === 'sqlite') return openStoppedCatalog(this.directory);
    return openDatabase(await this.postgresUrl(), this.directory);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop('SIGKILL');
    await this.#postgres?.stop('SIGQUIT');
  }
}
