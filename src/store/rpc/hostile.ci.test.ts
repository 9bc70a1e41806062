/** Peers that lack the secret, break the protocol, or use more than their share. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { connect as connectTls, createServer as createTlsServer, TLSSocket } from 'node:tls';
import { queryObjects } from 'node:v8';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { startTestRpc, type TestRpc, testSecret } from '../../../test/support/rpc.ts';
import { TcpProxy } from '../../../test/support/tcp-proxy.ts';
import { testCertificate } from '../../../test/support/test-certificate.ts';
import { maxPendingConnections } from '../../base/net/pending-connections.ts';
import { pick, type Random, seededRandom } from '../../base/random.ts';
import { KiB, MiB } from '../../base/units.ts';
import { maxCallsPerQueue } from './call-budget.ts';
import { encodeCallFields, encodeFrame, errorFrame, type Frame, FrameReader, frameKinds } from './frames.ts';
import { type Hello, maxBlockConnections, protocolVersions, ticketBytes, tlsClient, tlsServer } from './handshake.ts';
import { encodeJson, jsonOperation, type RpcHandlers } from './rpc.ts';

const unreachable = (text = '') => ({ code: 'node.unreachable', message: expect.stringContaining(text) });
const ping = jsonOperation<unknown, unknown>('ping');
const hello: Hello = {
  versions: protocolVersions,
  caller: 'a',
  callee: 'b',
  encryptsBlocks: false,
};
const bytesOf = (frame: Frame) => Buffer.concat(encodeFrame(frame));

async function start(more: RpcHandlers = {}, options?: Parameters<typeof startTestRpc>[1]): Promise<TestRpc> {
  const rpc = await startTestRpc({ ...ping.handle((request) => request), ...more }, options);
  onTestFinished(() => rpc.close());
  return rpc;
}

function dial({ address }: TestRpc): Socket {
  const socket = connect(address).on('error', () => undefined);
  onTestFinished(() => void socket.destroy());
  return socket;
}

/** Sends the bytes and returns everything that arrives until the connection is closed. */
async function exchange(socket: Socket, bytes: Uint8Array): Promise<Buffer> {
  const chunks: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => chunks.push(chunk)).end(bytes);
  await new Promise((resolve) => socket.on('close', resolve));
  return Buffer.concat(chunks);
}

async function authenticate(rpc: TestRpc): Promise<Socket> {
  const secured = Promise.withResolvers<boolean>();
  const socket = tlsClient(testSecret)(dial(rpc), secured.resolve).on('error', () => undefined);
  await secured.promise;
  return socket;
}

async function openSession(rpc: TestRpc): Promise<{ socket: Socket; attach: Buffer }> {
  const socket = await authenticate(rpc);
  socket.write(bytesOf({ kind: frameKinds.hello, body: [encodeJson(hello)] }));
  const ticket = Promise.withResolvers<Buffer>();
  const reader = new FrameReader(({ kind, fields }) => {
    if (kind === frameKinds.welcome) socket.write(bytesOf({ kind: frameKinds.open, id: 1 }));
    if (kind === frameKinds.ticket) ticket.resolve(Buffer.from(fields.subarray(0, ticketBytes)));
    return undefined;
  });
  socket.on('data', (chunk: Buffer) => reader.push(chunk));
  return { socket, attach: bytesOf({ kind: frameKinds.attach, fields: await ticket.promise }) };
}

/** Shows the ticket, and waits for the first answer. */
async function dialWith(rpc: TestRpc, attach: Buffer): Promise<Socket> {
  const socket = dial(rpc);
  socket.write(attach);
  await once(socket, 'data');
  return socket;
}

function callFrame(id: number, operation: string, body: Uint8Array, requestBytes = body.byteLength): Frame {
  const isBlockTransfer = id % 2 === 0;
  const fields = encodeCallFields({ operation, queue: `queue ${id % 3}`, requestBytes, isBlockTransfer, via: 1 });
  return { kind: frameKinds.call, id, fields, body: [body] };
}

async function listening(server: Server): Promise<{ host: string; port: number }> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
}

describe('authentication', () => {
  test.each([
    ['another secret', { secret: new Uint8Array(32) }, ''],
    ['another callee', { callee: 'c' }, 'another process'],
    ['no lease', { caller: 'stranger' }, 'member'],
    ['a release that is too new', { versions: { min: 4, max: 5 } }, 'versions 2 to 3'],
    ['a release that is too old', { versions: { min: 1, max: 1 } }, 'versions 2 to 3'],
  ])('refuses a caller with %s', async (_, options, reason) => {
    const rpc = await start({}, { versions: { min: 2, max: 3 }, mayConnect: async (caller) => caller === 'a' });
    const refused = rpc.connect({ versions: { min: 2, max: 3 }, ...options });
    await expect(ping.call(refused, 1)).rejects.toMatchObject(unreachable(reason));
    for (const min of [1, 3]) expect(await ping.call(rpc.connect({ versions: { min, max: min + 1 } }), 1)).toBe(1);
  });

  test('refuses callers while it cannot check them', async () => {
    const rpc = await start({}, { mayConnect: () => Promise.reject(new TypeError('no catalog')) });
    await expect(ping.call(rpc.connect(), 1)).rejects.toMatchObject(unreachable('no catalog'));
  });

  test('gives nothing to a client without the secret', async () => {
    const rpc = await start();
    const plainHello = bytesOf({ kind: frameKinds.hello, body: [encodeJson(hello)] });
    const guess = bytesOf({ kind: frameKinds.attach, fields: new Uint8Array(16) });
    for (const bytes of [Buffer.from('GET / HTTP/1.1\r\n\r\n'), plainHello, guess]) {
      expect(await exchange(dial(rpc), bytes)).toHaveLength(0);
    }
    const withoutKey = connectTls({ socket: dial(rpc), rejectUnauthorized: false });
    await expect(once(withoutKey, 'secureConnect')).rejects.toThrow();
  });

  test('tells nothing to a server that has a certificate instead of the secret', async () => {
    const received: Buffer[] = [];
    const impostor = createTlsServer(testCertificate, (socket) =>
      socket.on('error', () => undefined).on('data', (chunk: Buffer) => received.push(chunk)),
    );
    const connection = (await start()).connect({ address: await listening(impostor) });
    await expect(ping.call(connection, 1)).rejects.toMatchObject(unreachable('secret'));
    expect(received).toEqual([]);
  });

  test('a ticket works once, and only while its session lasts', async () => {
    const rpc = await start();
    const [first, second] = [await openSession(rpc), await openSession(rpc)];
    await dialWith(rpc, first.attach);
    expect(await exchange(dial(rpc), first.attach)).toHaveLength(0);
    await exchange(second.socket, new Uint8Array(0));
    expect(await exchange(dial(rpc), second.attach)).toHaveLength(0);
  });

  test('if blocks are encrypted, a ticket gives nothing to one who has only seen it on the wire', async () => {
    const rpc = await start({}, { encryptsBlocks: true });
    const thief = dial(rpc);
    const { attach } = await openSession(rpc);
    await new Promise((resolve) => thief.write(attach, resolve));
    const received: Buffer[] = [];
    const secure = new TLSSocket(thief, { isServer: true, ...testCertificate }).on('error', () => undefined);
    await new Promise((resolve) => secure.on('data', (chunk: Buffer) => received.push(chunk)).on('close', resolve));
    expect(received).toEqual([]);
    const plain = await dialWith(rpc, (await openSession(rpc)).attach);
    plain.write(bytesOf({ kind: frameKinds.heartbeat }));
    await once(plain, 'close');
  });

  test('a session gets only a few tickets at a time', async () => {
    const { socket } = await openSession(await start());
    for (let id = 2; id <= maxBlockConnections + 1; id++) socket.write(bytesOf({ kind: frameKinds.open, id }));
    await once(socket, 'close');
  });

  test('a plain connection cannot make a call', async () => {
    const put = vi.fn(async () => []);
    const rpc = await start({ put });
    const plain = await dialWith(rpc, (await openSession(rpc)).attach);
    plain.write(bytesOf(callFrame(2, 'put', new Uint8Array(9))));
    await once(plain.resume(), 'close');
    expect(put).not.toHaveBeenCalled();
  });

  test('silent connections are closed to make room for nodes', async () => {
    const rpc = await start();
    const before = rpc.connect();
    await ping.call(before, 1);
    const silent: Socket[] = [];
    for (let at = 0; at < maxPendingConnections + 50; at++) {
      const socket = dial(rpc).resume();
      if (at % 3 > 0) socket.write(Uint8Array.of(at % 3 === 1 ? 22 : frameKinds.attach));
      await once(socket, 'connect');
      silent.push(socket);
    }
    for (const connection of [rpc.connect(), before]) expect(await ping.call(connection, 2)).toBe(2);
    await expect.poll(() => silent.slice(0, 50).every(({ destroyed }) => destroyed)).toBe(true);
  });

  test.each([[[]], [[22]], [[frameKinds.attach]]])('a handshake that stops after %o times out', async (bytes) => {
    const socket = dial(await start({}, { silenceMs: 100 }));
    socket.resume().write(Uint8Array.from(bytes));
    await once(socket, 'close');
  });
});

describe('random frames', () => {
  const json = [
    hello,
    { versions: null },
    { version: protocolVersions.max },
    { code: 'bug', message: '' },
    { code: {}, details: 1 },
    null,
    [],
  ];

  /** Mostly well-formed frames in a senseless order. Some have a wrong byte or are cut off. */
  function randomFrames(random: Random, kinds: readonly number[]): Buffer {
    const frames = Array.from({ length: 1 + random.integer(12) }, () => {
      const [kind, id] = [pick(random, kinds), random.integer(5)];
      const size = () => pick(random, [0, 1, 2000, 70_000]);
      const body = random.integer(2) === 0 ? encodeJson(pick(random, json)) : new Uint8Array(size());
      const announced = random.integer(2) === 0 ? size() : 100 * MiB;
      const operation = pick(random, ['ping', 'hang', 'none']);
      const call =
        random.integer(2) === 0
          ? callFrame(id, operation, body)
          : callFrame(id, operation, new Uint8Array(0), announced);
      const bytes = bytesOf(kind === frameKinds.call ? call : { kind, id, body: [body] });
      if (random.integer(10) === 0) bytes[random.integer(Math.min(bytes.byteLength, 30))] = random.integer(256);
      return random.integer(20) === 0 ? bytes.subarray(0, random.integer(bytes.byteLength)) : bytes;
    });
    return Buffer.concat(frames);
  }

  const allKinds = [...Object.values(frameKinds), 0, 22, 255];
  const { call, request, cancel, heartbeat, invite, response, error, closing, welcome, open, ticket, detach } =
    frameKinds;

  test.each(['a stranger', 'a new node', 'a session', 'a block connection'])('from %s do no harm', async (sender) => {
    const hang: RpcHandlers[string] = async (_, { signal }) => {
      if (!signal.aborted) await once(signal, 'abort');
      return [];
    };
    const rpc = await start({ hang }, { budgetBytes: MiB });
    const connection = rpc.connect();
    for (let seed = 0; seed < 150; seed++) {
      const random = seededRandom(seed);
      const kinds = seed % 4 === 0 ? allKinds : [call, call, call, request, cancel, heartbeat, open, detach];
      if (sender === 'a stranger') {
        const answer = await exchange(dial(rpc), seed % 2 ? randomFrames(random, allKinds) : random.bytes(300));
        expect(answer.byteLength, `seed ${seed}`).toBeLessThanOrEqual(7); // This is the size of a TLS alert.
      } else if (sender === 'a new node') {
        await exchange(await authenticate(rpc), randomFrames(random, seed % 2 ? allKinds : [frameKinds.hello]));
      } else {
        const { socket, attach } = await openSession(rpc);
        const blocks = sender === 'a block connection' ? await dialWith(rpc, attach) : undefined;
        socket.write(randomFrames(random, kinds));
        if (blocks !== undefined) await exchange(blocks, randomFrames(random, [request]));
        if (!socket.destroyed) await exchange(socket, randomFrames(random, kinds));
      }
      expect(await ping.call(connection, seed)).toBe(seed);
    }
    await expect.poll(() => rpc.listener.load).toEqual({ calls: 0, usedBytes: 0 });
  });

  test('from a callee never reach the caller as a bug', async () => {
    let seed = 0;
    const startTls = tlsServer(() => ({ secret: testSecret }));
    const answer = (secure: Socket) => {
      const random = seededRandom(seed);
      if (seed % 4 === 0) return void secure.resume().end(randomFrames(random, [welcome, error]));
      secure.write(bytesOf({ kind: welcome, body: [encodeJson({ version: protocolVersions.max })] }));
      secure.resume().end(randomFrames(random, [invite, response, error, closing, heartbeat, ticket, detach]));
    };
    const address = await listening(createServer((socket) => startTls(socket, answer)));
    const rpc = await start();
    for (; seed < 150; seed++) {
      const connection = rpc.connect({ address });
      for (const result of await Promise.allSettled([1, 2, 3].map((value) => ping.call(connection, value)))) {
        if (result.status === 'rejected')
          expect(result.reason, `seed ${seed}`).toMatchObject({ code: expect.stringMatching(/^node\./) });
      }
      connection.close();
    }
  });

  test('an error of any size fits into a frame', () => {
    const huge = new TypeError('\u0001'.repeat(MiB));
    expect(bytesOf(errorFrame(1, huge)).byteLength).toBeLessThan(64 * KiB);
  });
});

describe('limits', () => {
  /** A handler that ignores its signal, like a put to a hung disk. */
  function hungDisk() {
    const { promise, resolve } = Promise.withResolvers<never[]>();
    const disk = { heldBytes: 0, calls: 0, recover: () => resolve([]) };
    const hung = (request: Uint8Array) => {
      disk.heldBytes += request.byteLength;
      disk.calls += 1;
      return promise;
    };
    return { disk, hung };
  }

  test('a hung queue holds at most half of the memory, and other queues keep working', async () => {
    const { disk, hung } = hungDisk();
    const budgetBytes = 8 * MiB;
    const rpc = await start({ hung, fine: async () => [] }, { budgetBytes });
    const sizes = [MiB, 64 * KiB, 4 * KiB, 2 * MiB];
    const send = (operation: string, bytes: number, connection = first) =>
      connection.call(operation, [new Uint8Array(bytes)], { isBlockTransfer: true });
    const [first, second] = [rpc.connect(), rpc.connect({ caller: 'c' })];
    const stuck = Array.from({ length: 120 }, (_, at) =>
      send('hung', sizes[at % 4] as number, at % 8 < 4 ? first : second),
    );
    await expect.poll(() => rpc.listener.load.calls).toBe(120);
    await Promise.all([...sizes, ...sizes, 20 * MiB].map((bytes) => send('fine', bytes)));
    expect(disk.heldBytes).toBeGreaterThan(MiB);
    expect(disk.heldBytes).toBeLessThanOrEqual(budgetBytes / 2);
    disk.recover();
    await Promise.all(stuck);
    expect(disk.calls).toBe(120);
  });

  test('a hung queue refuses further calls, even if their callers give up', async () => {
    const { disk, hung } = hungDisk();
    const connection = (await start({ hung })).connect();
    const abort = new AbortController();
    const stuck = Promise.allSettled(
      Array.from({ length: maxCallsPerQueue }, () => connection.call('hung', [], abort)),
    );
    await expect.poll(() => disk.calls).toBe(maxCallsPerQueue);
    abort.abort();
    await stuck;
    await expect(connection.call('hung', [])).rejects.toMatchObject({ code: 'busy' });
    expect(await ping.call(connection, 1)).toBe(1);
    disk.recover();
  });

  test('a caller that does not read cannot make responses pile up', async () => {
    const large = vi.fn(async () => [new Uint8Array(MiB)]);
    const rpc = await start({ large });
    const { socket, attach } = await openSession(rpc);
    const blocks = (await dialWith(rpc, attach)).pause();
    const calls = Array.from({ length: 200 }, (_, id) => bytesOf(callFrame(id, 'large', new Uint8Array(0))));
    socket.pause().write(Buffer.concat(calls));
    await expect.poll(() => large.mock.calls.length).toBe(200);
    let receivedBytes = 0;
    const count = (chunk: Buffer) => {
      receivedBytes += chunk.byteLength;
    };
    for (const each of [socket, blocks]) each.on('data', count).resume();
    await expect.poll(() => rpc.listener.load.calls).toBe(0);
    expect(receivedBytes).toBeLessThan(64 * MiB);
  });

  test('a cancelled block is not sent, unless its transfer has begun', async () => {
    const rpc = await start({ block: async () => [new Uint8Array(24 * MiB)] });
    const { socket, attach } = await openSession(rpc);
    const plain = await dialWith(rpc, attach);
    plain.pause();
    const ids = [2, 4];
    socket.write(Buffer.concat(ids.map((id) => bytesOf(callFrame(id, 'block', new Uint8Array(0))))));
    await expect.poll(() => plain.readableLength).toBeGreaterThan(KiB);
    expect(rpc.listener.load.calls).toBe(2);
    socket.write(Buffer.concat(ids.map((id) => bytesOf({ kind: frameKinds.cancel, id }))));
    await expect.poll(() => rpc.listener.load.calls).toBe(1);
    plain.resume();
    await expect.poll(() => rpc.listener.load.calls).toBe(0);
  });

  test('aborted calls to a paused callee are limited', async () => {
    const rpc = await start();
    const proxy = await TcpProxy.start(rpc.address.port);
    onTestFinished(() => proxy.close());
    const connection = rpc.connect({ address: proxy.address });
    await ping.call(connection, 1);
    proxy.blackhole();
    const sendAndAbort = (request: Uint8Array) => {
      const abort = new AbortController();
      const call = connection.call('ping', [request], abort);
      abort.abort();
      return call.catch((error) => error.code);
    };
    class Request extends Uint8Array {}
    const codes: string[] = [];
    for (let at = 0; at < 20_000; at++) {
      codes.push(await sendAndAbort(at < 1000 ? new Request(64 * KiB) : new Uint8Array(10)));
    }
    expect([codes[0], codes.at(-1)]).toEqual(['request.aborted', 'busy']);
    expect(queryObjects(Request, { format: 'count' }) * 64 * KiB).toBeLessThan(8 * MiB);
  });
});
