/** Starts an edge in this process, behind a link that can be cut. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { S3 } from '@aws-sdk/client-s3';
import { MiB } from '../../src/base/units.ts';
import type { AdminService } from '../../src/contracts/admin/contract.ts';
import type { NewEdge, StatusAtEdge } from '../../src/contracts/admin/edge-service.ts';
import { type EdgeServerOptions, type RunningEdge, startEdge } from '../../src/server/start-edge.ts';
import type { AccessKey } from '../../src/store/access/credentials.ts';
import { runCommand } from './run-command.ts';
import { SlowLink } from './slow-link.ts';
import { until } from './until.ts';

type Upstream = Pick<AdminService, 'addEdge'>;

const anyPort = { host: '127.0.0.1', port: 0 };
const defaults = {
  listen: anyPort,
  metricsListen: anyPort,
  hostDomains: [],
  region: 'us-east-1',
  memoryBytes: 256 * MiB,
  threads: 0,
  drainTimeoutMs: 1_000,
  logLevel: 'info',
} as const;

/** `await using` stops the edge and deletes its directory. */
export class TestEdge implements AsyncDisposable {
  readonly directory: string;
  readonly link = new SlowLink({ bytesPerSecond: 1e9, delayMs: 1 });
  readonly log: string[] = [];
  grant!: NewEdge;
  readonly #clients: S3[] = [];
  #running: RunningEdge | undefined;

  private constructor(directory: string) {
    this.directory = directory;
  }

  /** Resolves when the edge has scanned its buckets. The edge itself waits only three seconds for that. */
  static async start(
    upstream: Upstream,
    name: string,
    buckets: readonly string[],
    options: Partial<EdgeServerOptions> = {},
  ) {
    const edge = new TestEdge(await mkdtemp(join(tmpdir(), 'copyset-edge-')));
    await edge.join(upstream, { name, buckets }, { budgetBytes: 64 * MiB, ...options });
    const scanned = () => edge.status.buckets.filter(({ viewAgeMs }) => viewAgeMs !== undefined).length;
    await until(`the view of edge ${name}`, () => scanned() === buckets.length, { withinMs: 60_000, pollMs: 20 });
    return edge;
  }

  /** Gets a new token, and starts with it. */
  async join(upstream: Upstream, grant: Parameters<Upstream['addEdge']>[0], options: Partial<EdgeServerOptions> = {}) {
    this.grant = await upstream.addEdge(grant);
    const expose = (address: string) => this.link.expose('near', Number(address.split(':').at(-1)));
    await this.restart({
      token: this.grant.token,
      upstream: await Promise.all(this.grant.addresses.map(expose)),
      ...options,
    });
  }

  async restart(options: Partial<EdgeServerOptions> = {}): Promise<void> {
    await this.stop();
    const write = (line: Buffer, _: unknown, done: () => void) => {
      this.log.push(line.toString());
      done();
    };
    this.#running = await startEdge({
      ...defaults,
      directory: this.directory,
      logTo: new Writable({ write }),
      ...options,
    });
  }

  async stop(): Promise<void> {
    for (const client of this.#clients.splice(0)) client.destroy();
    await this.#running?.[Symbol.asyncDispose]();
    this.#running = undefined;
  }

  get status(): StatusAtEdge {
    if (this.#running === undefined) throw new Error('the edge is stopped');
    return this.#running.status();
  }

  /** Returns a client that does not retry. It has the edge's own key by default. */
  client({ accessKeyId, secretAccessKey }: AccessKey = this.grant): S3 {
    const options = { endpoint: this.status.endpoint, region: 'us-east-1', forcePathStyle: true, maxAttempts: 1 };
    const client = new S3({ ...options, credentials: { accessKeyId, secretAccessKey } });
    this.#clients.push(client);
    return client;
  }

  run(...args: string[]) {
    return runCommand([...args, '--dir', this.directory]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    this.link[Symbol.dispose]();
    await rm(this.directory, { recursive: true, force: true });
  }
}

export async function download(client: S3, Bucket: string, Key: string, Range?: string): Promise<Buffer> {
  const { Body } = await client.getObject({ Bucket, Key, Range });
  return Buffer.from((await Body?.transformToByteArray()) ?? []);
}

/** Resolves with the HTTP status of a request, also if it fails. */
export function statusOf(request: Promise<{ $metadata: { httpStatusCode?: number } }>): Promise<number | undefined> {
  const read = ({ $metadata }: Awaited<typeof request>) => $metadata?.httpStatusCode;
  return request.then(read, read);
}

export async function keysIn(client: S3, Bucket: string, Prefix = ''): Promise<(string | undefined)[]> {
  return ((await client.listObjectsV2({ Bucket, Prefix })).Contents ?? []).map(({ Key }) => Key);
}
