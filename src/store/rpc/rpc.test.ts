import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { hurriedClock } from '../../../test/support/hurried-clock.ts';
import { startTestRpc, type TestRpc, testSecret } from '../../../test/support/rpc.ts';
import { TcpProxy } from '../../../test/support/tcp-proxy.ts';
import { raceAbort } from '../../base/async/abort.ts';
import { equalBytes, totalBytes } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { blockPageOffset, pageOffsetOf } from '../../base/memory/aligned-memory.ts';
import { BlockMemory, give } from '../../base/memory/block-memory.ts';
import { libc } from '../../base/os/libc.ts';
import { systemRandom } from '../../base/random.ts';
import { threadTimeOf } from '../../base/teams/thread-time.ts';
import { MiB } from '../../base/units.ts';
import { BlockThreads } from './blocks/block-threads.ts';
import { idleConnectionMs } from './client-session.ts';
import { connectRpc } from './connect.ts';
import { maxInlineBytes } from './frames.ts';
import { listenRpc } from './listen.ts';
import { blockHeaderBytes, jsonOperation, maxMessageBytes, type RpcHandlers } from './rpc.ts';

const unreachable = { code: 'node.unreachable' };
const ping = jsonOperation<unknown, unknown>('ping');
const wait = jsonOperation<undefined, undefined>('wait');
const asBlock = { isBlockTransfer: true };

/** The calls of `wait` that are running. */
let waiting: { readonly signal: AbortSignal; readonly resolve: (value: undefined) => void }[] = [];
afterEach(() => {
  waiting = [];
});

const handlers: RpcHandlers = {
  echo: async (request) => [request.slice()],
  ...ping.handle((request) => request),
  ...wait.handle((_, { signal }) => raceAbort(new Promise((resolve) => waiting.push({ signal, resolve })), signal)),
};

async function start(more: RpcHandlers = {}, options?: Parameters<typeof startTestRpc>[1]): Promise<TestRpc> {
  const rpc = await startTestRpc({ ...handlers, ...more }, options);
  onTestFinished(() => rpc.close());
  return rpc;
}

async function startProxy({ address }: TestRpc): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(address.port);
  onTestFinished(() => proxy.close());
  return proxy;
}

describe.each([false, true])('with encryptsBlocks = %s', (encryptsBlocks) => {
  test('requests and responses of all sizes arrive intact', async () => {
    const rpc = await start({}, { encryptsBlocks, budgetBytes: 4 * MiB });
    const connection = rpc.connect();
    const sizes = [0, 1, 1024, 1025, maxInlineBytes, maxInlineBytes + 1, MiB, 3 * MiB + 1];
    const calls = [...sizes, ...sizes, ...sizes, ...sizes].map(async (bytes, at) => {
      const request = systemRandom.bytes(bytes);
      const pieces = [request.subarray(0, 7), new Uint8Array(0), request.subarray(7)];
      return equalBytes(await connection.call('echo', pieces, { isBlockTransfer: at < 24 }), request);
    });
    expect(await Promise.all(calls)).not.toContain(false);
    await expect.poll(() => rpc.listener.load).toEqual({ calls: 0, usedBytes: 0 });
  });

  test.skipIf(libc === undefined)('the data of a large block is aligned for direct I/O', async () => {
    const offsets: unknown[] = [];
    const put = async (request: Uint8Array) => {
      offsets.push(pageOffsetOf(request.subarray(blockHeaderBytes)));
      return [];
    };
    await (await start({ put }, { encryptsBlocks })).connect().call('put', [new Uint8Array(MiB)], asBlock);
    expect(offsets).toEqual([blockPageOffset]);
  });
});

test.each([
  { caller: false, callee: false },
  { caller: true, callee: false },
  { caller: false, callee: true },
])('only large blocks are readable on the wire, and only if neither side encrypts them (%o)', async (encrypts) => {
  const rpc = await start({}, { encryptsBlocks: encrypts.callee });
  const proxy = await startProxy(rpc);
  const connection = rpc.connect({ address: proxy.address, encryptsBlocks: encrypts.caller });
  await connection.call('echo', [Buffer.alloc(MiB, 'large block ')], asBlock);
  await connection.call('echo', [Buffer.alloc(4096, 'small block ')], asBlock);
  await connection.call('echo', [Buffer.alloc(MiB, 'large report ')]);
  const wire = Buffer.concat(proxy.recorded.flat());
  const readable = ['large block', 'small block', 'large report'].filter((text) => wire.includes(text));
  expect(readable).toEqual(encrypts.caller || encrypts.callee ? [] : ['large block']);
  expect(proxy.recorded).toHaveLength(2);
});

test('JSON operations carry values, undefined and the id of the caller', async () => {
  const who = jsonOperation<undefined, string>('who');
  const connection = (await start(who.handle((_, { caller }) => caller))).connect({ caller: 'process 7' });
  for (const value of [undefined, null, { a: ['ü', 1.5] }, 'x'.repeat(2 * MiB)]) {
    expect(await ping.call(connection, value)).toEqual(value);
  }
  expect(await who.call(connection, undefined)).toBe('process 7');
  await expect(connection.call('ping', [Uint8Array.of(123)])).rejects.toMatchObject({ code: 'request.invalid' });
});

test('errors keep their code, message and details, but a bug stays on its node', async () => {
  const error = { code: 'disk.full', message: 'no space', details: { volumes: ['a'], bytes: 1 } } as const;
  const full = () => Promise.reject(new CopysetError(error.code, error.message, error));
  const crash = () => Promise.reject(new TypeError('oops'));
  const connection = (await start({ full, crash })).connect();
  await expect(connection.call('full', [])).rejects.toMatchObject({ name: 'CopysetError', ...error });
  await expect(connection.call('crash', [])).rejects.toMatchObject({ code: 'node.failed', message: 'oops' });
  for (const unknown of ['newer', 'toString', '__proto__']) {
    await expect(connection.call(unknown, [new Uint8Array(MiB)])).rejects.toMatchObject({ code: 'unsupported' });
  }
  const tooLarge = new Array(maxMessageBytes / MiB + 1).fill(new Uint8Array(MiB));
  await expect(connection.call('echo', tooLarge)).rejects.toMatchObject({ code: 'request.too_large' });
  expect(await ping.call(connection, 1)).toBe(1);
});

test('a slow call delays no other, and an abort reaches its handler', async () => {
  const rpc = await start();
  const connection = rpc.connect();
  const abort = new AbortController();
  const slow = wait.call(connection, undefined, abort);
  expect(await ping.call(connection, 1)).toBe(1);
  expect(waiting.map(({ signal }) => signal.aborted)).toEqual([false]);
  abort.abort();
  await expect(slow).rejects.toMatchObject({ code: 'request.aborted' });
  await expect.poll(() => waiting[0]?.signal.aborted).toBe(true);
  await expect.poll(() => rpc.listener.load.calls).toBe(0);
});

test('blocks that are aborted at any moment leave the connection usable and free their memory', async () => {
  const rpc = await start({}, { budgetBytes: 4 * MiB });
  const proxy = await startProxy(rpc);
  const connection = rpc.connect({ address: proxy.address });
  const request = systemRandom.bytes(300_000);
  for (let round = 0; round < 20; round++) {
    const echo = (signal?: AbortSignal) => connection.call('echo', [request], { ...asBlock, signal });
    const aborted = Array.from({ length: 8 }, (_, at) => echo(AbortSignal.timeout(at)).catch((error) => error.code));
    expect(equalBytes(await echo(), request)).toBe(true);
    for (const result of await Promise.all(aborted))
      expect(result === 'request.aborted' || equalBytes(result, request)).toBe(true);
  }
  expect(proxy.recorded).toHaveLength(3);
  await expect.poll(() => rpc.listener.load).toEqual({ calls: 0, usedBytes: 0 });
});

test('closing a connection rejects its calls with the reason and aborts their handlers', async () => {
  const connection = (await start()).connect();
  const slow = wait.call(connection, undefined);
  await expect.poll(() => waiting).toHaveLength(1);
  const reason = new CopysetError('volume.gone', 'expelled');
  connection.close(reason);
  await expect(slow).rejects.toBe(reason);
  await expect(ping.call(connection, 1)).rejects.toBe(reason);
  await expect.poll(() => waiting[0]?.signal.aborted).toBe(true);
});

test('after close, the rest of a block that was being sent is not read', async () => {
  const rpc = await start();
  const proxy = await startProxy(rpc);
  const connection = rpc.connect({ address: proxy.address });
  const block = Buffer.alloc(64 * MiB, 'old ');
  proxy.tamper = (chunk) => {
    if (!chunk.includes('old old ')) return;
    proxy.tamper = undefined;
    connection.close();
    block.fill('new ');
  };
  await expect(connection.call('echo', [block], asBlock)).rejects.toMatchObject({ code: 'closed' });
  await expect.poll(() => rpc.listener.load).toEqual({ calls: 0, usedBytes: 0 });
  expect(proxy.recorded.flat().some((chunk) => chunk.includes('new new '))).toBe(false);
});

test('the memory of an aborted request is not reused while it is being sent', async () => {
  const rpc = await start();
  const proxy = await startProxy(rpc);
  const memory = new BlockMemory({ budgetBytes: 0 });
  const block = memory.take(32 * MiB);
  block.set(Buffer.from('first bytes'));
  const abort = new AbortController();
  proxy.tamper = (chunk) => void (chunk.includes('first bytes') && abort.abort());
  const call = rpc.connect({ address: proxy.address }).call('echo', [block], { ...asBlock, signal: abort.signal });
  give(block);
  await expect(call).rejects.toMatchObject({ code: 'request.aborted' });
  expect(memory.usedBytes).toBeGreaterThan(0);
  await expect.poll(() => memory.usedBytes).toBe(0);
});

test('a block connection opens however long its ticket waits on the control connection', async () => {
  const clock = hurriedClock();
  const rpc = await start({}, { clock });
  const proxy = await startProxy(rpc);
  const connection = rpc.connect({ address: proxy.address, clock });
  await ping.call(connection, 1);
  const proceed = proxy.holdAnswers();
  const echoed = connection.call('echo', [new Uint8Array(MiB)], asBlock);
  await expect.poll(() => rpc.listener.load.calls).toBe(1);
  await clock.expiring(30_000, new Promise<void>((resolve) => clock.timer(30_000, resolve)));
  proceed();
  await echoed;
  expect(proxy.recorded.map((chunks) => totalBytes(chunks) > MiB)).toEqual([false, true]);
});

test('both sides close a block connection that has no calls, and the next transfer opens another', async () => {
  const [clock, caller, callee] = [hurriedClock(), new BlockThreads(), new BlockThreads()];
  const rpc = await start({}, { threads: callee });
  const connection = rpc.connect({ clock, threads: caller });
  const echo = () => connection.call('echo', [new Uint8Array(MiB)], asBlock);
  const expectOpen = async (count: number) =>
    await expect.poll(() => [caller.sockets.main, callee.sockets.main]).toEqual([count, count]);
  const waited = wait.call(connection, undefined, asBlock);
  await echo();
  await expectOpen(2);
  await clock.expiring(idleConnectionMs, expectOpen(1));
  // If its connection had been closed, the waiting call would have been repeated.
  expect(waiting).toHaveLength(1);
  waiting[0]?.resolve(undefined);
  await waited;
  await clock.expiring(idleConnectionMs, expectOpen(0));
  expect(await echo()).toHaveLength(MiB);
  await expectOpen(1);
});

test("a read or a small write of another node ends the long turns of a team's uploads", async () => {
  let nowMs = 0;
  const clock = { ...hurriedClock(), monotonicMs: () => nowMs };
  const connection = (await start({}, { clock })).connect();
  const time = threadTimeOf(clock);
  const isUndisturbedAfter = async (call: () => Promise<unknown>) => {
    time.chargeSince('team');
    nowMs += 1000;
    await call();
    time.chargeSince('team');
    return time.isUndisturbed('team');
  };
  expect(await isUndisturbedAfter(() => ping.call(connection, 1))).toBe(true);
  expect(await isUndisturbedAfter(() => connection.call('echo', [new Uint8Array(MiB)], asBlock))).toBe(true);
  expect(await isUndisturbedAfter(() => connection.call('echo', [new Uint8Array(100)], asBlock))).toBe(false);
});

test('a listener that closes finishes running calls, refuses new ones, and gives up on hung ones', async () => {
  const rpc = await start();
  const connection = rpc.connect();
  const [quick, hung] = [wait.call(connection, undefined), wait.call(connection, undefined).catch((error) => error)];
  await expect.poll(() => waiting).toHaveLength(2);
  const closing = rpc.listener.close();
  const refused = ping.call(connection, 1).catch((error) => error);
  waiting[0]?.resolve(undefined);
  await quick;
  expect(await refused).toMatchObject(unreachable);
  await closing;
  expect(await hung).toMatchObject(unreachable);
  expect(waiting[1]?.signal.aborted).toBe(true);
});

test('a connection is unreachable until its callee serves, and again after it has stopped', async () => {
  const listener = await listenRpc({ listen: { host: '127.0.0.1', port: 0 }, callee: 'b', silenceMs: 30_000 });
  const address = { host: '127.0.0.1', port: listener.port };
  await expect(listenRpc({ listen: address, callee: 'c' })).rejects.toMatchObject({ code: 'already_exists' });
  const connection = connectRpc({ address, secret: testSecret, caller: 'a', callee: 'b', name: 'node two' });
  onTestFinished(() => connection.close());
  await expect(ping.call(connection, 1)).rejects.toMatchObject(unreachable);
  listener.serve({ secret: testSecret, handlers, mayConnect: async () => true });
  expect(await vi.waitFor(() => ping.call(connection, 2), 20_000)).toBe(2);
  await listener.close();
  const message = expect.stringContaining(`node two at 127.0.0.1:${address.port}`);
  await expect(ping.call(connection, 3)).rejects.toMatchObject({ ...unreachable, message });
});

test('an invalid address is unreachable', async () => {
  const connection = (await start()).connect({ address: { host: '127.0.0.1', port: 70_000 } });
  await expect(ping.call(connection, 1)).rejects.toMatchObject(unreachable);
});

test('a blackholed connection fails its calls, stops making callers wait, and recovers when it is healed', async () => {
  const silenceMs = 2000;
  const rpc = await start({}, { silenceMs });
  const proxy = await startProxy(rpc);
  const connection = rpc.connect({ address: proxy.address, silenceMs });
  await vi.waitFor(() => ping.call(connection, 1), 20_000);
  const slow = wait.call(connection, undefined);
  await expect.poll(() => waiting).toHaveLength(1);
  proxy.blackhole();
  const silent = { ...unreachable, message: expect.stringContaining('nothing arrived') };
  await expect(slow).rejects.toMatchObject(silent);
  // The error shows that this call did not wait until the new attempt timed out.
  await expect(ping.call(connection, 2)).rejects.toMatchObject(silent);
  await expect.poll(() => waiting[0]?.signal.aborted).toBe(true);
  proxy.heal();
  expect(await vi.waitFor(() => ping.call(connection, 3), 20_000)).toBe(3);
});
