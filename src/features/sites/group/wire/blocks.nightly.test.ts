import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { describe, expect, onTestFinished, test } from 'vitest';
import { hurriedClock } from '../../../../../test/support/hurried-clock.ts';
import { fromUtf8, utf8 } from '../../../../base/bytes.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { BlockMemory, give } from '../../../../base/memory/block-memory.ts';
import { silentLog as log } from '../../../../base/observe/log.ts';
import { currentTeam } from '../../../../base/teams/current-team.ts';
import { KiB, MiB } from '../../../../base/units.ts';
import { nameBlock } from '../../../../contracts/storage/block-name.ts';
import { takeArrival } from '../../../../store/rpc/blocks/arrival-checksums.ts';
import { BlockThreads } from '../../../../store/rpc/blocks/block-threads.ts';
import { encodeFrame, type Frame, frameKinds } from '../../../../store/rpc/frames.ts';
import { tlsServer } from '../../../../store/rpc/handshake.ts';
import { type BlockCallOptions, type BlockMethod, maxEdgeRequestBytes } from '../../peers.ts';
import type { Caller } from './answer.ts';
import { maxBlockConnections } from './answer-blocks.ts';
import { blockSecretOf, callsPerConnection, encodeBlockCall, maxUnansweredFrames, ticketOf } from './block-protocol.ts';
import { connectToPeers } from './connect.ts';
import { listenForPeers } from './listen.ts';
import { maxUnreadMs, stallMs } from './protocol.ts';

const clock = hurriedClock();
const key = new Uint8Array(32).fill(7);
const block = new Uint8Array(8 * MiB).map((_, at) => at % 251);

function edge(name: string, more: Partial<Caller> = {}): Caller {
  return { key, peer: { name, number: 0 }, team: `edge:${name}`, onlyMethods: ['block'], isEdge: true, ...more };
}

/** Starts a node of the site that is called. */
async function startNode(name = 'n') {
  const callers = new Map<string, Caller>([
    ['b', { key, peer: { name: 'b', number: 2 } }],
    ['e', edge('e')],
    ['f', edge('f')],
  ]);
  const state = {
    limit: undefined as number | undefined,
    problem: undefined as string | undefined,
    waiting: 0,
    reservedBytes: 0,
    proceed: Promise.withResolvers<void>(),
  };
  const wait: BlockMethod['answer'] = async (_, __, { signal }) => {
    state.waiting += 1;
    await Promise.race([state.proceed.promise, once(signal as AbortSignal, 'abort')]);
    state.waiting -= 1;
    return [utf8(name)];
  };
  const sendBlock: BlockMethod['answer'] = async (_, request, { reserve, afterResponse }) => {
    const bytes = Number(fromUtf8(request));
    await reserve(bytes);
    state.reservedBytes += bytes;
    afterResponse(() => (state.reservedBytes -= bytes));
    return [block.subarray(0, bytes)];
  };
  const blockMethods: BlockMethod[] = [
    { name: 'wait', answer: wait },
    { name: 'block', answer: sendBlock },
    { name: 'node', answer: async () => [utf8(name)] },
    { name: 'who', answer: async (peer, request) => [utf8(`${peer.name} ${currentTeam()} ${request.byteLength}`)] },
    { name: 'fail', answer: () => Promise.reject(new CopysetError('not_found', 'no', { details: { bucket: 'x' } })) },
  ];
  const threads = new BlockThreads(clock);
  const listener = await listenForPeers({
    listen: { host: '127.0.0.1', port: 0 },
    clock,
    log,
    methods: [],
    blockMethods,
    blockThreads: threads,
    blockAnswerBytes: 32 * MiB,
    findCaller: (identity) => callers.get(identity),
    refreshCallers: async () => undefined,
    limitOf: () => state.limit,
    whyUnfit: () => state.problem,
  });
  onTestFinished(() => listener.close());
  const { port } = listener.address;
  return { listener, port, address: `127.0.0.1:${port}`, callers, state, sockets: () => threads.sockets.main };
}

function callerOf(addresses: string[], identity = 'b') {
  const route = { addresses, identity, key, fallbacks: [] as string[] };
  const blockMemory = new BlockMemory({ budgetBytes: 0 });
  const peers = connectToPeers({ clock, log, blockMemory, limitOf: () => undefined, findRoute: () => ({ ...route }) });
  onTestFinished(() => peers.close());
  const call = (method: string, request: unknown = '', options: Partial<BlockCallOptions> = {}) =>
    peers.callForBlocks('a', method, utf8(String(request)), { maxResponseBytes: block.byteLength, ...options });
  const text = async (...args: Parameters<typeof call>) => fromUtf8(await call(...args));
  return { route, blockMemory, call, text };
}

async function serve(onSocket: (socket: Socket) => void): Promise<string> {
  const server = createServer({ pauseOnConnect: true }, (socket) => onSocket(socket.on('error', () => undefined)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Relays each connection to the next of the ports. */
function balance(ports: readonly number[]): Promise<string> {
  let count = 0;
  return serve((front) => {
    const back = connect(ports[count++ % ports.length] as number, '127.0.0.1');
    back.on('error', () => front.destroy());
    front.pipe(back).pipe(front);
  });
}

/** Opens a block connection that reads nothing and sends no heartbeats unless the test does. */
async function openRaw(port: number, identity: string) {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true }).on('error', () => undefined);
  onTestFinished(() => void socket.destroy());
  const bytesOf = (frame: Frame) => Buffer.concat(encodeFrame(frame));
  await new Promise((sent) =>
    socket.write(bytesOf({ kind: frameKinds.attach, fields: ticketOf({ identity, key }) }), sent),
  );
  const secret = blockSecretOf({ identity, key });
  const secure = await new Promise<Socket>((resolve) => tlsServer(() => ({ secret }))(socket, resolve));
  const closed = new Promise((resolve) => secure.once('close', resolve));
  return { secure, closed, send: (...frames: Frame[]) => secure.write(Buffer.concat(frames.map(bytesOf))) };
}

const times = <T>(length: number, make: (at: number) => T) => Array.from({ length }, (_, at) => make(at));
const callFrame = (method: string, request: unknown = '', id = 1): Frame => ({
  kind: frameKinds.call,
  id,
  fields: encodeBlockCall({ method }),
  body: [utf8(String(request))],
});

describe('calls', () => {
  test('carry blocks with their names, requests and errors on one connection', async () => {
    const node = await startNode();
    const { call, text, blockMemory } = callerOf([node.address]);
    const answer = await call('block', block.byteLength, { chunksFrom: 0, computesName: true });
    expect([Buffer.compare(answer, block), takeArrival(answer, 0).name]).toEqual([0, nameBlock([block])]);
    give(answer);
    expect(await text('who', 'x'.repeat(maxEdgeRequestBytes))).toBe(`b site:b ${maxEdgeRequestBytes}`);
    await expect(call('fail')).rejects.toMatchObject({ code: 'not_found', details: { bucket: 'x' } });
    for (const bytes of [10, MiB])
      await expect(call('block', bytes, { maxResponseBytes: 9 })).rejects.toMatchObject({ code: 'request.too_large' });
    await expect.poll(() => node.state.reservedBytes).toBe(0);
    expect([node.sockets(), blockMemory.usedBytes]).toEqual([1, 0]);
    await clock.expiring(10 * stallMs, expect.poll(node.sockets).toBe(0));
  });

  test('get up to 32 connections, and only as many run at once, but small ones pass them', async () => {
    const node = await startNode();
    const { call, text } = callerOf([node.address]);
    const calls = times(32 * callsPerConnection + 10, () => call('wait'));
    await expect.poll(() => [node.sockets(), node.state.waiting]).toEqual([32, 32]);
    expect([await text('node', '', { isSmall: true }), node.state.waiting]).toEqual(['n', 32]);
    node.state.proceed.resolve();
    await Promise.all(calls);
  });

  test('end at the other site when they are aborted', async () => {
    const node = await startNode();
    const abort = new AbortController();
    const waiting = callerOf([node.address]).call('wait', '', { signal: abort.signal });
    await expect.poll(() => node.state.waiting).toBe(1);
    abort.abort();
    await expect(waiting).rejects.toMatchObject({ code: 'request.aborted' });
    await expect.poll(() => node.state.waiting, { timeout: 10_000 }).toBe(0);
  });

  test("keep to the site's limit, which does not put small answers behind large ones", async () => {
    const node = await startNode();
    const { call } = callerOf([node.address]);
    node.state.limit = MiB;
    const large = call('block', 8 * MiB);
    await expect.poll(() => node.state.reservedBytes).toBe(8 * MiB);
    const beganMs = clock.monotonicMs();
    const small = call('block', 200 * KiB, { isSmall: true });
    expect((await Promise.race([large, small])).byteLength).toBe(200 * KiB);
    expect(clock.monotonicMs() - beganMs).toBeGreaterThan(90);
    node.state.limit = undefined;
    await large;
  });
});

describe('the nodes of a site', () => {
  test.each(['addresses', 'a balancer'])('share the calls through %s, and one may die or be unfit', async (way) => {
    const nodes = await Promise.all([startNode('1'), startNode('2'), startNode('3')]);
    const direct = ['127.0.0.1:1', await serve(() => undefined), ...nodes.map(({ address }) => address)];
    const { text } = callerOf(way === 'addresses' ? direct : [await balance([1, ...nodes.map(({ port }) => port)])]);
    await text('node');
    const calls = times(24, () => text('wait'));
    await expect.poll(() => nodes.reduce((sum, { state }) => sum + state.waiting, 0)).toBe(24);
    expect(Math.min(...nodes.map(({ state }) => state.waiting))).toBeGreaterThanOrEqual(4);
    await nodes[0].listener.close();
    for (const { state } of nodes) state.proceed.resolve();
    expect(new Set(await Promise.all(calls))).toEqual(new Set(['2', '3']));
    nodes[1].state.problem = 'its clock is wrong';
    expect(new Set(await Promise.all(times(24, () => text('node'))))).toEqual(new Set(['3']));
    await nodes[2].listener.close();
    await expect(clock.expiring(stallMs / 3, text('node'))).rejects.toMatchObject({ code: 'site.unreachable' });
  });

  test('are preferred to the fallbacks, whose refusal means only that they have not taken over', async () => {
    const [own, other] = await Promise.all([startNode('own'), startNode('other')]);
    const { text, route } = callerOf([other.address, own.address]);
    route.fallbacks = [other.address];
    expect(await Promise.all(times(3, () => text('node')))).toEqual(['own', 'own', 'own']);
    await own.listener.close();
    expect(await text('node')).toBe('other');
    other.callers.clear();
    await expect.poll(other.sockets, { timeout: 10_000 }).toBe(0);
    await expect(text('node')).rejects.toMatchObject({ code: 'site.unreachable' });
  });
});

describe('keys', () => {
  test.each([{ key: new Uint8Array(32) }, { identity: 'unknown' }, { identity: 'guest' }])(
    'a wrong key, an unknown identity and a guest are refused',
    async (wrong) => {
      const node = await startNode();
      node.callers.set('guest', { key, peer: { name: 'c', number: 0 }, onlyMethods: ['node'] });
      const { call, route } = callerOf([node.address]);
      await call('node');
      Object.assign(route, wrong);
      const message = expect.stringMatching(/does not accept the key/);
      await expect(call('node')).rejects.toMatchObject({ code: 'site.refused', message });
    },
  );

  test('an edge reaches only its methods', async () => {
    const { call } = callerOf([(await startNode()).address], 'e');
    await expect(call('node')).rejects.toMatchObject({ code: 'site.refused' });
    await call('block', 1);
  });

  test.each([{ isEdge: false }, { key: new Uint8Array(32) }])(
    'a caller that was removed, or whose key was replaced, loses its connections and its running calls',
    async (change) => {
      const node = await startNode();
      node.callers.set('e', edge('e', { onlyMethods: ['wait', 'node'] }));
      const { call } = callerOf([node.address], 'e');
      const waiting = call('wait');
      await call('node');
      node.callers.set('e', edge('e', { onlyMethods: ['wait', 'node'], ...change }));
      await expect(waiting).rejects.toMatchObject({ code: 'site.refused' });
      await expect.poll(() => [node.sockets(), node.state.waiting]).toEqual([0, 0]);
    },
  );
});

describe('hostile callers', () => {
  test.each<[string, Frame[]]>([
    ['a large request', [callFrame('wait', 'x'.repeat(MiB))]],
    ['too many calls', times(maxUnansweredFrames + 1, (id) => callFrame('wait', '', id))],
    ['a flood of heartbeats', times(1000, () => ({ kind: frameKinds.heartbeat }))],
    ['a frame that only nodes send', [{ kind: frameKinds.open, id: 1 }]],
  ])('are disconnected for %s', async (_, frames) => {
    const node = await startNode();
    const raw = await openRaw(node.port, 'b');
    raw.secure.resume();
    raw.send(...frames);
    await raw.closed;
    await expect.poll(() => node.state.waiting).toBe(0);
  });

  test('get no handshake if they know only an identity', async () => {
    const node = await startNode();
    const socket = connect({ port: node.port, host: '127.0.0.1' }).on('error', () => undefined);
    const fields = ticketOf({ identity: 'e', key: new Uint8Array(32) });
    socket.write(Buffer.concat(encodeFrame({ kind: frameKinds.attach, fields })));
    expect((await once(socket, 'data'))[0]).toEqual(Buffer.concat(encodeFrame({ kind: frameKinds.error })));
  });

  test('are disconnected if their handshake is too long, long before it times out', async () => {
    const node = await startNode();
    const socket = connect({ port: node.port, host: '127.0.0.1' }).on('error', () => undefined);
    const closed = new Promise((resolve) => socket.once('close', resolve));
    socket.write(Buffer.concat(encodeFrame({ kind: frameKinds.attach, fields: ticketOf({ identity: 'e', key }) })));
    await once(socket, 'data');
    // The records have one byte each, and announce a ServerHello of 19,000 bytes (RFC 8446, section 5.1).
    const hello = [2, 0, 0x4a, 0x38, ...times(18_000, () => 0)];
    socket.write(Buffer.from(hello.flatMap((byte) => [22, 3, 3, 0, 1, byte])));
    await closed;
  }, 5_000);

  test('hold only their share of the memory if they do not read, and are dropped', async () => {
    const node = await startNode();
    const raws = await Promise.all(times(4, () => openRaw(node.port, 'e')));
    for (const raw of raws) raw.send(...times(callsPerConnection, (id) => callFrame('block', 8 * MiB, id)));
    const beating = setInterval(() => raws.map((raw) => raw.send({ kind: frameKinds.heartbeat })), 100);
    onTestFinished(() => clearInterval(beating));
    await expect.poll(() => node.state.reservedBytes).toBeGreaterThanOrEqual(48 * MiB);
    for (const identity of ['b', 'f']) await callerOf([node.address], identity).call('block', 8 * MiB);
    await expect.poll(() => node.state.reservedBytes).toBe(48 * MiB);
    const dropped = expect.poll(() => node.state.reservedBytes, { timeout: 20_000 }).toBe(0);
    await clock.expiring(5000, clock.expiring(maxUnreadMs - 5000, dropped));
  });

  test('cannot take the connections of other edges', async () => {
    const node = await startNode();
    for (let count = 0; count < maxBlockConnections.edge; count++) await openRaw(node.port, 'e');
    await expect(callerOf([node.address], 'e').call('block', 1)).rejects.toMatchObject({ code: 'site.unreachable' });
    await callerOf([node.address], 'f').call('block', 1);
    node.callers.set('e', edge('e', { machines: 2 }));
    await callerOf([node.address], 'e').call('block', 1);
  });
});
