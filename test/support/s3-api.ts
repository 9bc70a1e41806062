import { bucketRules } from '../../src/api/s3/bucket-rules.ts';
import type { Address, HttpServer } from '../../src/api/s3/http/http-server.ts';
import type { RequestRecord } from '../../src/api/s3/http/request-record.ts';
import { defaultRegion } from '../../src/api/s3/operation.ts';
import { type S3Options, startS3 } from '../../src/api/s3/server.ts';
import { systemClock } from '../../src/base/clock.ts';
import { createLog } from '../../src/base/observe/log.ts';
import { seededRandom } from '../../src/base/random.ts';
import type { TeamLimits } from '../../src/base/teams/team.ts';
import { amzDate } from '../../src/contracts/s3/sigv4/canonical.ts';
import { openHub } from '../../src/server/start-on-store.ts';
import { startDataThreads } from '../../src/server/threads/data-threads.ts';
import { type AccessKey, SecretBox, storeCredentials } from '../../src/store/access/credentials.ts';
import { addAccessKey } from '../../src/store/catalog/access-keys.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { newAccessKey } from '../../src/store/startup/directory/root-key.ts';
import { type MemoryStorage, type MemoryStorageOptions, startMemoryStorage } from './memory-storage.ts';
import { RawConnection, type RawResponse } from './raw-http.ts';
import { emptySha256, type HeaderList, type Signed, sha256Hex, sign } from './s3-signer.ts';

export const testKey: AccessKey = { accessKeyId: 'AKIDTEST', secretAccessKey: 'a-secret-of-the-test' };

export const testAccountId = '123456789012';

export type Ask = {
  readonly method: string;
  readonly target: string;
  readonly headers?: HeaderList;
  readonly body?: Uint8Array | string;
  /** The value of x-amz-content-sha256; the hash of the body by default. */
  readonly payload?: string;
  /** The root key by default. */
  readonly key?: AccessKey;
};

export class TestS3Api {
  readonly storage: MemoryStorage;
  readonly server: HttpServer;
  readonly records: RequestRecord[];
  readonly #certificate: string | undefined;

  constructor(storage: MemoryStorage, server: HttpServer, records: RequestRecord[], certificate?: string) {
    this.#certificate = certificate;
    this.storage = storage;
    this.server = server;
    this.records = records;
  }

  connect(): Promise<RawConnection> {
    return RawConnection.open(this.server.address.port, this.#certificate);
  }

  /** Signs a request with the current time. Adds Content-Length unless the headers define the framing. */
  sign({ method, target, headers = [], body = '', payload, key = testKey }: Ask): Signed {
    const bytes = Buffer.from(body);
    const isFramed = headers.some(([name]) => name === 'content-length' || name === 'transfer-encoding');
    const needsLength = !isFramed && (bytes.byteLength > 0 || method === 'PUT');
    const host = headers.some(([name]) => name === 'host') ? [] : [['host', 'test'] as const];
    const length = needsLength ? [['content-length', String(bytes.byteLength)] as const] : [];
    return sign(key, {
      method,
      target,
      headers: [...host, ...length, ...headers],
      payload: payload ?? (bytes.byteLength === 0 ? emptySha256 : sha256Hex(bytes)),
      amzDate: amzDate(systemClock.wallMs()),
    });
  }

  /** Sends a request on a new connection. */
  async ask(ask: Ask): Promise<RawResponse & { readonly text: string }> {
    const connection = await this.connect();
    try {
      connection.sendHead(ask.method, ask.target, this.sign(ask).headers);
      if (ask.body !== undefined) connection.send(ask.body);
      const response = await connection.receive(ask.method);
      return { ...response, text: response.body.toString() };
    } finally {
      connection.end();
    }
  }

  get(target: string, headers: HeaderList = []) {
    return this.ask({ method: 'GET', target, headers });
  }

  post(target: string, body: Uint8Array | string = '', headers: HeaderList = []) {
    return this.ask({ method: 'POST', target, body, headers });
  }

  head(target: string, headers: HeaderList = []) {
    return this.ask({ method: 'HEAD', target, headers });
  }

  delete(target: string, headers: HeaderList = []) {
    return this.ask({ method: 'DELETE', target, headers });
  }

  put(target: string, body: Uint8Array | string, headers: HeaderList = []) {
    return this.ask({ method: 'PUT', target, body, headers });
  }

  /** A new access key with a policy of these statements. */
  async createKey(
    name: string,
    statements: readonly object[],
    parent?: AccessKey,
    limits?: TeamLimits,
  ): Promise<AccessKey> {
    const { context } = this.storage;
    const key = newAccessKey(context.random);
    await addAccessKey(context.kv, {
      accessKeyId: key.accessKeyId,
      name,
      createdAtMs: 0,
      encryptedSecret: new SecretBox({ dataKey: undefined, rootSecret: testKey.secretAccessKey }).encrypt(
        key.accessKeyId,
        key.secretAccessKey,
        context.random,
      ),
      policy: JSON.stringify({ Version: '2012-10-17', Statement: statements }),
      parent: parent?.accessKeyId,
      limits,
    });
    return key;
  }

  /** Waits until this many requests are logged, which may be after their responses. */
  async recorded(requests: number): Promise<void> {
    while (this.records.length < requests) await systemClock.sleep(5);
  }

  /** The keys in the bucket `bucket`. */
  async keys(): Promise<string[]> {
    const page = await this.storage.store.list('bucket', { prefix: '', delimiter: '', after: '', limit: 1000 });
    return page.objects.map(({ key }) => key);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.server.abort();
  }
}

export type TestS3ApiOptions = Pick<
  S3Options,
  'limits' | 'domains' | 'accessOf' | 'corsOf' | 'signatureV2' | 'tls' | 'trustedProxies' | 'hubBuckets' | 'audit'
> & {
  readonly port?: number;
  readonly clock?: S3Options['clock'];
  readonly limitClock?: MemoryStorageOptions['limitClock'];
  readonly kv?: Kv;
  readonly openVolume?: MemoryStorageOptions['openVolume'];
  /** Whether `kv` is a copy of the catalog of a new `startMemoryStorage` with four volumes. */
  readonly isFormatted?: boolean;
  /** The memory budget for bodies. */
  readonly memory?: MemoryOptions;
  /** Puts something between the S3 API and the store. */
  readonly reach?: (services: MemoryStorage['services']) => MemoryStorage['services'];
};

type MemoryOptions = Pick<
  MemoryStorageOptions,
  'memoryBytes' | 'smallBytes' | 'reservedForSmallBytes' | 'maxWaitMs' | 'permitBytes'
>;

export type StartS3Api = (options?: TestS3ApiOptions) => Promise<TestS3Api>;

/** Starts an S3 API with an empty bucket named `bucket`. */
export async function startTestS3Api(options: TestS3ApiOptions = {}): Promise<TestS3Api> {
  const { port = 0, kv, openVolume, isFormatted = false, memory = {}, limitClock, reach, ...more } = options;
  const { clock = systemClock, ...rest } = more;
  const storage = await startMemoryStorage({
    volumes: 4,
    isFormatted,
    limitClock,
    ...memory,
    ...(kv === undefined ? {} : { kv }),
    ...(openVolume && { openVolume }),
  });
  await storage.store.createBucket('bucket', { set: { blockBytes: 2 ** 20 } });
  const records: RequestRecord[] = [];
  const deps = {
    services: reach?.(storage.services) ?? storage.services,
    clock,
    log: (record: RequestRecord) => void records.push(record),
    waiting: () => storage.context.memory.waiting,
  };
  const listen = { host: '127.0.0.1', port };
  const server = servesByThreads(options)
    ? await startByThreads({ ...deps, listen }, rest)
    : await startHere({ ...deps, listen }, rest);
  return new TestS3Api(storage, server, records, rest.tls?.cert);
}

type TestS3ApiDependencies = Pick<MemoryStorage, 'services'> &
  Pick<S3Options, 'clock' | 'log'> & { readonly waiting: () => number };
type TestS3ApiChoices = Omit<TestS3ApiOptions, 'port' | 'clock' | 'kv' | 'isFormatted' | 'memory'>;

function startHere(
  deps: TestS3ApiDependencies & Pick<S3Options, 'listen'>,
  choices: TestS3ApiChoices,
): Promise<HttpServer> {
  const { store, keys } = deps.services;
  return startS3({
    ...deps,
    credentials: storeCredentials({ root: testKey, accountId: testAccountId, dataKey: undefined, keys }),
    accountId: () => testAccountId,
    random: seededRandom(1),
    openHub,
    ...bucketRules(store),
    ...choices,
  });
}

/**
 * Whether to use a data thread, as set by COPYSET_TEST_DATA_THREADS. Functions of a test cannot be sent to a thread.
 */
function servesByThreads({ accessOf, corsOf, audit, clock }: TestS3ApiOptions): boolean {
  return process.env.COPYSET_TEST_DATA_THREADS === 'on' && (accessOf ?? corsOf ?? audit ?? clock) === undefined;
}

function startByThreads(
  { log, ...deps }: TestS3ApiDependencies & { readonly listen: Address },
  { domains = [], limits = {}, signatureV2 = 'on', ...more }: TestS3ApiChoices,
) {
  const silent = createLog({ level: 'error', clock: deps.clock, write: () => undefined });
  const identity = { key: testKey, accountId: testAccountId, dataKey: undefined, region: defaultRegion };
  const settings = { ...identity, domains, signatureV2, ...more };
  return startDataThreads({ ...deps, settings, limits, threads: 1, record: log, log: silent });
}

/** The error code of a response. */
export function errorCode({ text }: { readonly text: string }): string | undefined {
  return /<Code>(.*?)<\/Code>/.exec(text)?.[1];
}

/** The text of all elements with this name, without decoding. */
export function elementTexts(document: string, name: string): string[] {
  return [...document.matchAll(new RegExp(`<${name}>([^<]*)</${name}>`, 'g'))].map((match) => match[1] as string);
}
