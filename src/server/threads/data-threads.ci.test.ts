import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { newFileVolume } from '../../../test/support/file-volumes.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { RawConnection } from '../../../test/support/raw-http.ts';
import { startTestRpc } from '../../../test/support/rpc.ts';
import { testAccountId, testKey } from '../../../test/support/s3-api.ts';
import { emptySha256, type HeaderList, sign } from '../../../test/support/s3-signer.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { listenOn } from '../../api/s3/http/http-server.ts';
import { defaultS3Limits } from '../../api/s3/limits.ts';
import { systemClock } from '../../base/clock.ts';
import { createLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import { MiB } from '../../base/units.ts';
import { amzDate } from '../../contracts/s3/sigv4/canonical.ts';
import { BlockThreads } from '../../store/rpc/blocks/block-threads.ts';
import {
  type DataThread,
  DataThreads,
  type DataThreadsOptions,
  divideLimits,
  startDataThreads,
} from './data-threads.ts';

const content = seededRandom(1).bytes(8 * MiB);
/** More than the socket buffers of a connection can hold. */
const large = seededRandom(2).bytes(32 * MiB);
const target = '/bucket/key';
const unsigned = 'UNSIGNED-PAYLOAD';

let root: string;
let storage: MemoryStorage;
let server: DataThreads | undefined;
let lines: string[];

beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'copyset-data-threads-'));
  lines = [];
  storage = await startMemoryStorage({
    volumes: 1,
    openVolume: (volumeId) => newFileVolume(join(root, volumeId), volumeId),
    bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes: MiB },
  });
  await storage.store.createBucket('bucket');
});
afterEach(async () => {
  await server?.abort();
  server = undefined;
  await storage.registry.all()[0]?.volume?.close(); // waits until all shared buffers are released
  await rm(root, { recursive: true });
});

const anyPort = { host: '127.0.0.1', port: 0 };

const settings = {
  key: testKey,
  accountId: testAccountId,
  dataKey: undefined,
  domains: [],
  region: 'us-east-1',
  signatureV2: 'on',
} as const;

async function start(threads: number, more: Partial<DataThreadsOptions> = {}): Promise<DataThreads> {
  server = await startDataThreads(options(threads, more));
  return server;
}

function options(threads: number, more: Partial<DataThreadsOptions> = {}): DataThreadsOptions {
  return {
    threads,
    services: storage.services,
    listen: anyPort,
    settings,
    clock: systemClock,
    record: () => undefined,
    log: createLog({ level: 'error', clock: systemClock, write: (line) => void lines.push(line) }),
    waiting: () => storage.context.memory.waiting,
    ...more,
  };
}

const connect = ({ address }: DataThreads) => RawConnection.open(address.port);
const onlyThread = ({ threads }: DataThreads) => [...threads][0] as DataThread;

function sendHead(connection: RawConnection, method: string, headers: HeaderList = [], payload = emptySha256): void {
  const all: HeaderList = [['host', 'test'], ...headers];
  const asked = { method, target, headers: all, payload, amzDate: amzDate(systemClock.wallMs()) };
  connection.sendHead(method, target, sign(testKey, asked).headers);
}

async function put(on: DataThreads): Promise<void> {
  const connection = await connect(on);
  sendHead(connection, 'PUT', [['content-length', String(content.byteLength)]], unsigned);
  connection.send(content);
  expect((await connection.receive()).status).toBe(200);
  connection.end();
}

async function get(on: DataThreads): Promise<Uint8Array> {
  const connection = await connect(on);
  sendHead(connection, 'GET');
  const { status, body } = await connection.receive();
  connection.end();
  expect(status).toBe(200);
  return body;
}

const inUse = () => storage.context.memory.inUse;

describe('data threads', () => {
  test('share the connections, and all serve the same objects', async () => {
    const records: string[] = [];
    const started = await start(2, { record: ({ operation = '' }) => void records.push(operation) });
    expect(started.serving).toBe(2);
    await put(started);
    const read = await Promise.all(Array.from({ length: 8 }, () => get(started)));
    for (const bytes of read) expect(Buffer.compare(bytes, content)).toBe(0);
    await expect.poll(() => records).toEqual(['PutObject', ...Array.from({ length: 8 }, () => 'GetObject')]);
    await expect.poll(() => inUse()).toBe(0);
  });

  test('refuse the first request after an idle time if the server has not been ready for 50 ms', async () => {
    const time = new SimTime();
    const clock = time.clock();
    const isReady = vi.fn(() => true);
    const started = await start(1, { clock, isReady });
    await time.run(clock.sleep(10_000), 10_000, 'the idle time');
    isReady.mockReturnValue(false);
    await time.run(clock.sleep(51), 51, 'the next update');
    expect(isReady).toHaveLastReturnedWith(false);
    const connection = await connect(started);
    sendHead(connection, 'GET', [['x-copyset-if-not-ready', 'close']]);
    await expect(connection.receive()).rejects.toThrow();
  });

  test('do not start if another process uses the address', async () => {
    const other = createServer();
    const listen = await listenOn(other, { host: '127.0.0.1', port: 0, isShared: true });
    await expect(start(2, { listen })).rejects.toMatchObject({
      code: 'request.invalid',
      message: expect.stringContaining(`cannot listen on 127.0.0.1:${listen.port}`) as unknown,
    });
    other.close();
  });

  test('keep the free port that was chosen for them while they start', async () => {
    const chosen = Promise.withResolvers<AddressInfo>();
    const channel = 'tracing:net.server.listen:asyncEnd';
    const onListen = (event: unknown) => chosen.resolve((event as { server: Server }).server.address() as AddressInfo);
    subscribe(channel, onListen);
    const starting = start(2);
    const { port } = await chosen.promise;
    unsubscribe(channel, onListen);
    await setImmediate();
    const other = createServer();
    await expect(listenOn(other, { ...anyPort, port }).finally(() => other.close())).rejects.toThrow('already in use');
    expect((await starting).address.port).toBe(port);
  });

  test('report why they cannot listen, and none is left running', async () => {
    const refused = start(2, { settings: { ...settings, tls: { cert: 'no certificate', key: 'no key' } } });
    await expect(refused).rejects.toThrow('PEM');
  });

  test('that are stopped during their start end afterwards, because they may be loading native code', async () => {
    server = new DataThreads(options(2), anyPort);
    const opening = server.open();
    await server.abort();
    await opening; // rejects if a thread ended before it was listening
    expect([server.serving, server.threads.size]).toEqual([0, 0]);
  });

  test('end immediately when they are aborted', async () => {
    const started = await start(2);
    const connection = await connect(started);
    sendHead(connection, 'PUT', [['content-length', String(content.byteLength)]], unsigned);
    connection.send(content.subarray(0, 3 * MiB));
    await expect.poll(() => inUse()).toBeGreaterThan(0);
    await started.abort();
    await connection.closed();
    expect([inUse(), started.serving, started.threads.size]).toEqual([0, 0, 0]);
    await expect(connect(started)).rejects.toThrow('ECONNREFUSED');
  });

  test('complete running requests when they stop', async () => {
    const started = await start(2);
    const connection = await connect(started);
    sendHead(connection, 'PUT', [['content-length', String(content.byteLength)]], unsigned);
    connection.send(content.subarray(0, MiB));
    await expect.poll(() => inUse()).toBeGreaterThan(0);
    const drained = started.drain(60_000);
    await vi.waitFor(() => expect(connect(started)).rejects.toThrow('ECONNREFUSED'), 20_000);
    connection.send(content.subarray(MiB));
    expect((await connection.receive()).status).toBe(200);
    await drained;
    expect([inUse(), started.threads.size]).toEqual([0, 0]);
    expect((await storage.store.head('bucket', 'key')).bytes).toBe(content.byteLength);
  });
});

describe('a thread that fails', () => {
  test('during an upload leaves no object and no used memory, and is replaced', async () => {
    let failures = 0;
    const started = await start(1, { onFailure: () => failures++ });
    const connection = await connect(started);
    sendHead(connection, 'PUT', [['content-length', String(content.byteLength)]], unsigned);
    connection.send(content.subarray(0, 3 * MiB));
    await expect.poll(() => inUse()).toBeGreaterThan(0);
    await onlyThread(started).stop();
    await connection.closed();
    expect([inUse(), started.serving]).toEqual([0, 0]);
    await expect(storage.store.head('bucket', 'key')).rejects.toMatchObject({ code: 'not_found' });
    await expect.poll(() => started.serving).toBe(1);
    expect(lines.join()).toContain('a new thread replaces it');
    await put(started);
    expect(Buffer.compare(await get(started), content)).toBe(0);
    await started.abort();
    expect(failures).toBe(1);
  });

  test('during a download releases its file ranges', async () => {
    const started = await start(1);
    await storage.store.put('bucket', 'key', { body: bodyOf(large), headers: { metadata: {} } });
    await readAll(await storage.store.get('bucket', 'key')); // opens the segment and verifies it
    const connection = await connect(started);
    connection.pause();
    sendHead(connection, 'GET');
    const thread = onlyThread(started);
    await expect.poll(() => thread.lentPieces).toBeGreaterThan(0);
    await thread.stop();
    expect([thread.lentPieces, inUse()]).toEqual([0, 0]);
    await expect.poll(() => started.serving).toBe(1);
    await put(started);
    expect(Buffer.compare(await get(started), content)).toBe(0);
  });
});

test('blocks reach other nodes before, while and after the threads run', async () => {
  const threads = new BlockThreads();
  await using stack = new AsyncDisposableStack();
  const rpc = stack.adopt(await startTestRpc({ put: async () => [] }), (each) => each.close());
  const connection = rpc.connect({ threads });
  const send = () => connection.call('put', [content], { isBlockTransfer: true }).then(() => threads.sockets);
  expect(await send()).toEqual({ main: 1, threads: [] });
  const started = await start(1, { blockThreads: threads });
  expect(await send()).toEqual({ main: 0, threads: [1] });
  await started.drain(1000);
  expect(await send()).toEqual({ main: 1, threads: [] });
});

test('is replaced again and again until the address is free', async () => {
  const started = await start(1);
  await onlyThread(started).stop();
  const other = createServer();
  await listenOn(other, started.address);
  await expect.poll(() => lines.join()).toContain('cannot listen on');
  expect(started.serving).toBe(0);
  await new Promise((resolve) => other.close(resolve));
  await expect.poll(() => started.serving).toBe(1);
  await put(started);
});

test('all threads together stay within the limits of the S3 API', () => {
  const all = { ...defaultS3Limits, maxConnections: 10, minConcurrentRequests: 8 };
  const held = { heldResponseBytes: 32, largestResponseBytes: 16, heldDocumentBytes: 64, maxDocumentBytes: 4 };
  const part = divideLimits({ ...all, ...held }, 4);
  expect(part).toMatchObject({ maxConnections: 3, minConcurrentRequests: 2 });
  expect([part.heldResponseBytes, part.heldDocumentBytes]).toEqual([17, 16]); // A large reply and small ones fit.
});
