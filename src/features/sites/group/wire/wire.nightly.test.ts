import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { describe, expect, onTestFinished, test } from 'vitest';
import { hurriedClock } from '../../../../../test/support/hurried-clock.ts';
import { concatBytes, utf8 } from '../../../../base/bytes.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { maxPendingConnections } from '../../../../base/net/pending-connections.ts';
import { silentLog as log } from '../../../../base/observe/log.ts';
import { MiB } from '../../../../base/units.ts';
import { maxMessageBytes, type PeerMethod } from '../../peers.ts';
import type { Caller } from './answer.ts';
import { connectToPeers } from './connect.ts';
import { Gate } from './gate.ts';
import { listenForPeers, maxConnections } from './listen.ts';
import { decodeError, newSecureContext, protocolVersion } from './protocol.ts';

const clock = hurriedClock();
const key = new Uint8Array(32).fill(7);
const empty = new Uint8Array(0);

function testMethods() {
  const seen = {
    refreshes: 0,
    running: 0,
    yielded: 0,
    uploads: 0,
    uploadedBytes: 0,
    onRefresh: () => undefined as unknown,
  };
  const methods: PeerMethod[] = [
    {
      name: 'echo',
      async *answer(peer, request) {
        yield* [utf8(peer.name), empty, request];
      },
    },
    {
      name: 'fail',
      async *answer(_, request) {
        yield request;
        throw new CopysetError('not_found', 'no größe', { details: { bucket: 'runs' } });
      },
    },
    {
      name: 'endless',
      async *answer() {
        seen.running += 1;
        try {
          for (; ; seen.yielded += 1) yield new Uint8Array(MiB);
        } finally {
          seen.running -= 1;
        }
      },
    },
    {
      name: 'count',
      async *answer(_, request, { upload }) {
        yield request;
        for await (const piece of upload ?? []) seen.uploadedBytes += piece.byteLength;
        seen.uploads += 1;
      },
    },
    {
      name: 'silent',
      async *answer(_, __, options) {
        await clock.sleep(60_000, options);
        yield empty;
      },
    },
  ];
  return { seen, methods };
}

async function start() {
  const callers = new Map<string, Caller>([['b', { key, peer: { name: 'b', number: 2 } }]]);
  const { seen, methods } = testMethods();
  const refreshCallers = async () => {
    seen.refreshes += 1;
    await seen.onRefresh();
  };
  const listen = { host: '127.0.0.1', port: 0 };
  const shared = { clock, log, methods, refreshCallers, findCaller: (name: string) => callers.get(name) };
  const listener = await listenForPeers({ ...shared, listen, limitOf: () => undefined });
  const { port } = listener.address;
  const route = { addresses: [`127.0.0.1:${port}`], identity: 'b', key };
  const peers = connectToPeers({
    clock,
    log,
    limitOf: () => undefined,
    findRoute: () => ({ ...route }),
  });
  onTestFinished(async () => void (await Promise.all([peers.close(), listener.close()])));
  const call = async (method: string, request: Uint8Array = empty) =>
    concatBytes(...(await Array.fromAsync(peers.call('a', method, request))));
  const open = (method: string) => peers.call('a', method, empty)[Symbol.asyncIterator]();
  return { listener, port, peers, route, callers, seen, call, open };
}

async function serve(onSocket: (socket: Socket) => void): Promise<string> {
  const server = createServer({ pauseOnConnect: true }, (socket) => onSocket(socket.on('error', () => undefined)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function rawTls(port: number, identity = 'b') {
  const options = { secureContext: newSecureContext(), rejectUnauthorized: false };
  const socket = connectTls({ ...options, host: '127.0.0.1', port, pskCallback: () => ({ psk: key, identity }) });
  await once(socket, 'secureConnect');
  return watch(socket);
}

function watch(socket: Socket) {
  const watched = { socket, text: '', closed: new Promise((resolve) => socket.once('close', resolve)) };
  socket.on('error', () => undefined).on('data', (data: Buffer) => (watched.text += data.toString()));
  onTestFinished(() => void socket.destroy());
  return watched;
}

async function rawError(port: number, request: string): Promise<CopysetError> {
  const raw = await rawTls(port);
  raw.socket.write(request);
  await expect.poll(() => raw.text, { interval: 5 }).toMatch(/copyset-outcome: .*\r\n/);
  return decodeError(/copyset-outcome: (.*)\r\n/.exec(raw.text)?.[1] ?? '', 'a');
}

const head = (fields: string) => `POST /echo HTTP/1.1\r\nhost: a\r\n${fields}\r\n\r\n`;

describe('calls', () => {
  test('name the caller, carry the largest message, and share a connection', async () => {
    const { call, seen } = await start();
    expect(await call('echo', utf8('!'))).toEqual(utf8('b!'));
    expect((await call('echo', new Uint8Array(maxMessageBytes))).byteLength).toBe(maxMessageBytes + 1);
    await expect(call('echo', new Uint8Array(maxMessageBytes + 1))).rejects.toMatchObject({
      code: 'request.too_large',
    });
    await call('echo');
    expect(seen.refreshes).toBe(1);
  });

  test('deliver an error before and after the first bytes', async () => {
    const { call } = await start();
    const error = { code: 'not_found', message: 'no größe', details: { bucket: 'runs' } };
    await expect(call('fail')).rejects.toMatchObject(error);
    await expect(call('fail', utf8('some'))).rejects.toMatchObject(error);
    await expect(call('other', new Uint8Array(MiB))).rejects.toMatchObject({ code: 'site.refused' });
    await call('echo');
  });

  test('are not blocked by unread answers, which end when the caller stops', async () => {
    const { call, open, seen } = await start();
    const answers = Array.from({ length: 4 }, () => open('endless'));
    await Promise.all(answers.map((answer) => answer.next()));
    await call('echo');
    expect(seen.yielded).toBeLessThan(4 * 40);
    await Promise.all(answers.map(async (answer) => answer.return?.()));
    await expect.poll(() => seen.running).toBe(0);
  });

  test('end when they are aborted, stall or are cut off', async () => {
    const { call, open, peers, listener } = await start();
    const signal = AbortSignal.timeout(20);
    const aborted = Array.fromAsync(peers.call('a', 'silent', empty, { signal }));
    await expect(aborted).rejects.toMatchObject({ code: 'request.aborted' });
    await expect(clock.expiring(30_000, call('silent'))).rejects.toMatchObject({ code: 'site.unreachable' });
    const answer = open('endless');
    await answer.next();
    await listener.close();
    const rest = Array.fromAsync({ [Symbol.asyncIterator]: () => answer });
    await expect(rest).rejects.toMatchObject({ code: 'site.unreachable' });
    await expect(call('echo')).rejects.toThrow(/Cannot reach site a \(127.*nothing listens there/);
  });

  test('fail over from addresses that are down or silent, and stay with the one that works', async () => {
    const { call, route } = await start();
    let tried = 0;
    route.addresses.unshift('127.0.0.1:1', 'nonsense', await serve(() => (tried += 1)));
    await call('echo');
    await Promise.all([call('echo'), call('echo')]);
    expect(tried).toBe(1);
  });
});

describe('uploads', () => {
  async function* upload(pieces: number, onEnd: () => unknown) {
    try {
      for (let count = 0; count < pieces; count++) yield new Uint8Array(MiB);
    } finally {
      await onEnd();
    }
  }

  test('follow the message, and never look complete if they fail', async () => {
    const { peers, seen, listener } = await start();
    const whole = await Array.fromAsync(peers.call('a', 'count', utf8('head'), { upload: upload(9, () => undefined) }));
    expect([whole, seen.uploadedBytes]).toEqual([[utf8('head')], 9 * MiB]);
    const error = new CopysetError('request.aborted', 'the client disconnected');
    const broken = peers.call('a', 'count', empty, { upload: upload(9, () => Promise.reject(error)) });
    await expect(Array.fromAsync(broken)).rejects.toBe(error);
    await listener.close();
    expect(seen.uploads).toBe(1);
  });

  test('are closed if the method does not read them', async () => {
    const { peers, call } = await start();
    const closed = Promise.withResolvers<void>();
    await Array.fromAsync(peers.call('a', 'echo', empty, { upload: upload(Number.POSITIVE_INFINITY, closed.resolve) }));
    await closed.promise;
    await call('echo');
  });
});

describe('keys', () => {
  test.each([{ key: new Uint8Array(32) }, { identity: 'c' }])('a wrong key or identity is refused', async (wrong) => {
    const { call, route } = await start();
    await call('echo');
    Object.assign(route, wrong);
    await expect(call('echo')).rejects.toMatchObject({
      code: 'site.refused',
      message: expect.stringMatching(/does not accept the key/),
    });
  });

  test('a new key is known at once, and an invitation allows only its methods', async () => {
    const { call, route, callers, seen } = await start();
    seen.onRefresh = () => callers.set('guest', { key, peer: { name: 'c', number: 3 }, onlyMethods: ['echo'] });
    route.identity = 'guest';
    expect(await call('echo')).toEqual(utf8('c'));
    await expect(call('fail')).rejects.toMatchObject({ code: 'site.refused' });
  });

  test('a site whose key was replaced loses its idle connections and its running answers', async () => {
    const { call, open, callers } = await start();
    const answer = open('endless');
    await Promise.all([answer.next(), call('echo')]);
    callers.set('b', { key: new Uint8Array(32), peer: { name: 'b', number: 3 } });
    await expect(call('echo')).rejects.toThrow(/no longer accepts/);
    await expect(Array.fromAsync({ [Symbol.asyncIterator]: () => answer })).rejects.toThrow(/no longer accepts/);
  });
});

describe('hostile callers', () => {
  test('get a clear error for another version and for a message that is too large', async () => {
    const { port } = await start();
    const other = await rawError(port, head('copyset-protocol: 2\r\ncontent-length: 0'));
    expect(other).toMatchObject({
      code: 'site.refused',
      message: expect.stringMatching(`version 2, but .* uses ${protocolVersion}`),
    });
    for (const length of ['content-length: 4194305', 'transfer-encoding: chunked'])
      expect((await rawError(port, head(`copyset-protocol: ${protocolVersion}\r\n${length}`))).code).toBe(
        'request.too_large',
      );
  });

  test('are disconnected for garbage and for pipelining', async () => {
    const { port, call } = await start();
    const [plain, secure, eager] = [watch(connect(port, '127.0.0.1')), await rawTls(port), await rawTls(port)];
    for (const { socket } of [plain, secure]) socket.write('\x00\x01 garbage\r\n\r\n');
    eager.socket.write(head(`copyset-protocol: ${protocolVersion}\r\ncontent-length: 0`).repeat(2));
    await Promise.all([plain.closed, secure.closed, eager.closed]);
    await call('echo');
  });

  test('are disconnected if they never finish the handshake, the head or the message', async () => {
    const { port } = await start();
    const [plain, dripping] = [watch(connect(port, '127.0.0.1')), await rawTls(port)];
    dripping.socket.write('POST /echo HTTP/1.1\r\nx: ');
    const drip = setInterval(() => dripping.socket.write('x'), 20);
    onTestFinished(() => clearInterval(drip));
    const unfinished = rawError(port, head(`copyset-protocol: ${protocolVersion}\r\ncontent-length: 5`));
    expect((await clock.expiring(30_000, unfinished)).code).toBe('timeout');
    await clock.expiring(10_000, plain.closed);
    await clock.expiring(120_000, dripping.closed);
  });

  test('cannot lock out a peer with idle connections, or make the site read its keys for each', async () => {
    const { port, call, callers, seen } = await start();
    callers.set('guest', { key, peer: { name: 'c', number: 3 }, onlyMethods: [] });
    const guest = await rawTls(port, 'guest');
    await Promise.all(Array.from({ length: maxConnections.guest }, () => rawTls(port, 'guest')));
    await guest.closed;
    const strangers = Array.from({ length: maxPendingConnections + 1 }, () => watch(connect(port, '127.0.0.1')));
    await Promise.any(strangers.map(({ closed }) => closed));
    await call('echo');
    expect(seen.refreshes).toBeLessThan(maxPendingConnections / 4);
  });
});

describe('hostile listeners', () => {
  const chunked = 'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n';

  test.each([
    [chunked, 'site.unreachable'],
    [`${chunked}0\r\n\r\n`, 'site.refused'],
    [`${chunked}0\r\ncopyset-outcome: bnVsbA==\r\n\r\n`, 'site.refused'],
    ['HTTP/1.1 200 OK\r\n\r\nab', 'site.refused'],
    ['garbage', 'site.unreachable'],
  ])('the answer %j never looks complete', async (answer, code) => {
    const { call, route } = await start();
    const onSecure = (socket: Socket) => socket.once('data', () => socket.end(answer));
    const refreshKeys = async () => undefined;
    const gate = new Gate({
      clock,
      log,
      handshakeMs: 10_000,
      findKey: () => key,
      refreshKeys,
      onSecure,
      onAttach: onSecure,
    });
    route.addresses = [await serve((socket) => void gate.admit(socket))];
    await expect(call('echo')).rejects.toMatchObject({ code });
  });

  test('another program at the address is named as such', async () => {
    const { call, route } = await start();
    route.addresses = [await serve((socket) => socket.resume().end('HTTP/1.1 400 Bad Request\r\n\r\n'))];
    await expect(call('echo')).rejects.toThrow(/another program listens there/);
  });
});
