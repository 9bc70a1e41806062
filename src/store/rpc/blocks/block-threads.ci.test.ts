/** Block connections in real threads, which come, hang and die. */
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { MessageChannel, Worker } from 'node:worker_threads';
import { describe, expect, onTestFinished, test } from 'vitest';
import { startTestRpc } from '../../../../test/support/rpc.ts';
import { TcpProxy } from '../../../../test/support/tcp-proxy.ts';
import { copyInto, equalBytes } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { BlockMemory, give } from '../../../base/memory/block-memory.ts';
import { libc } from '../../../base/os/libc.ts';
import { systemRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import { blockSockets } from './block-sockets.ts';
import { BlockThreads } from './block-threads.ts';

const threadCode = `
  const { parentPort, workerData } = process.getBuiltinModule('node:worker_threads');
  import(${JSON.stringify(new URL('./block-sockets.ts', import.meta.url))}).then(({ serveBlockSockets }) => {
    serveBlockSockets(workerData);
    parentPort.on('message', (gate) => (parentPort.postMessage('hangs'), Atomics.wait(gate, 0, 0)));
    parentPort.postMessage('serves');
  });`;

async function addThread({ threads }: { readonly threads: BlockThreads }) {
  const { port1, port2 } = new MessageChannel();
  const worker = new Worker(threadCode, { eval: true, execArgv: [], workerData: port2, transferList: [port2] });
  const kill = async () => void (await worker.terminate());
  onTestFinished(kill);
  await once(worker, 'message');
  worker.once('exit', threads.add(port1));
  const gate = new Int32Array(new SharedArrayBuffer(4));
  const hang = async () => {
    worker.postMessage(gate);
    await once(worker, 'message');
  };
  const wake = () => {
    Atomics.store(gate, 0, 1);
    Atomics.notify(gate, 0);
  };
  return { kill, hang, wake };
}

async function start({ encryptsBlocks = true, silenceMs = 30_000 } = {}) {
  const side = () => ({ threads: new BlockThreads(), memory: new BlockMemory({ budgetBytes: 0, poisons: true }) });
  const [caller, callee] = [side(), side()];
  const counts = { sessions: 0, handled: 0 };
  const handler = async (request: Uint8Array) => {
    counts.handled += 1;
    return [request];
  };
  const mayConnect = async () => ++counts.sessions > 0;
  // A large call fills its queue's share of this budget, so a lost attempt must make room for the next one.
  const options = { encryptsBlocks, silenceMs, mayConnect, budgetBytes: MiB };
  const rpc = await startTestRpc({ echo: handler }, { ...callee, ...options });
  const proxy = await TcpProxy.start(rpc.address.port);
  const connection = rpc.connect({ ...caller, address: proxy.address, silenceMs });
  const close = () => rpc.close().then(() => proxy.close());
  onTestFinished(close);
  /** Like a block, the request has an unshared and a shared piece. */
  const echo = async (bytes = MiB) => {
    const content = systemRandom.bytes(bytes);
    const block = caller.memory.take(bytes - 100);
    copyInto(block, content.subarray(100));
    const call = connection.call('echo', [content.subarray(0, 100), block], { isBlockTransfer: true });
    give(block);
    const response = await call;
    expect(equalBytes(response, content)).toBe(true);
    give(response);
  };
  const expectAllReleased = async () => {
    const inUse = () => [caller, callee].flatMap(({ memory }) => [memory.usedBytes, memory.forgottenBytes]);
    await expect.poll(inUse).toEqual([0, 0, 0, 0]);
    await expect.poll(() => rpc.listener.load).toEqual({ calls: 0, usedBytes: 0 });
    expect(counts.sessions).toBe(1);
  };
  return { caller, callee, counts, proxy, connection, echo, expectAllReleased, close };
}

describe.skipIf(libc === undefined)('with the C library', () => {
  test.each([true, false])(
    'connections move to new threads, and end with their session (TLS: %s)',
    async (encryptsBlocks) => {
      const { caller, callee, echo, connection, expectAllReleased } = await start({ encryptsBlocks });
      const echoMany = () => Promise.all([70_000, 70_001, 70_002, MiB, 5 * MiB, 300_000].map(echo));
      const expectSockets = (each: object) =>
        expect.poll(() => [caller.threads.sockets, callee.threads.sockets]).toEqual([each, each]);
      await echoMany();
      await expectSockets({ main: 2, threads: [] });
      await Promise.all([caller, caller, callee, callee].map(addThread));
      await expectSockets({ main: 0, threads: [0, 0] });
      await echoMany();
      await expectSockets({ main: 0, threads: [1, 1] });
      connection.close();
      await expectSockets({ main: 0, threads: [0, 0] });
      await expectAllReleased();
    },
  );

  describe.each(['caller', 'callee'] as const)('a thread of the %s', (name) => {
    test.each(['request', 'response'])('can die in the middle of a %s', async (message) => {
      const world = await start();
      const thread = await addThread(world[name]);
      const stalled = world.proxy.stallAfter((message === 'request' ? 1 : 17) * MiB);
      const echoed = world.echo(16 * MiB);
      const proceed = await stalled;
      await thread.kill();
      proceed();
      await echoed;
      expect(world.counts.handled).toBe(message === 'request' ? 1 : 2);
      await world.expectAllReleased();
    });

    test('can hang without failing a call, keeps its memory meanwhile, and gets work again', async () => {
      const world = await start({ silenceMs: 2000 });
      const { threads, memory } = world[name];
      const thread = await addThread({ threads });
      const stalled = world.proxy.stallAfter(MiB);
      const echoed = world.echo(24 * MiB);
      const proceed = await stalled;
      await expect.poll(() => world.callee.memory.usedBytes).toBeGreaterThan(0);
      await thread.hang();
      proceed();
      await echoed;
      await expect.poll(() => world.echo().then(() => threads.sockets.main)).toBe(1);
      expect(memory.usedBytes).toBeGreaterThan(24 * MiB);
      thread.wake();
      await expect.poll(() => world.echo().then(() => threads.sockets)).toEqual({ main: 0, threads: [1] });
      await world.expectAllReleased();
    });
  });

  test('a request is not handled if its session ends before the report of its arrival', async () => {
    const { callee, echo, counts, expectAllReleased, close } = await start();
    const { port1, port2 } = new MessageChannel();
    const delayed: unknown[] = [];
    const obey = blockSockets(systemClock, (report) =>
      delayed.length > 0 || report[1].kind === 'received' ? delayed.push(report) : port2.postMessage(report),
    );
    port2.on('message', obey);
    onTestFinished(callee.threads.add(port1));
    const echoed = echo().catch((error) => error.code);
    await expect.poll(() => delayed).toHaveLength(1);
    await close();
    expect(await echoed).toBe('closed');
    await expect.poll(() => delayed).toHaveLength(2);
    for (const report of delayed) port2.postMessage(report);
    await expectAllReleased();
    expect(counts.handled).toBe(0);
  });

  test('no descriptor leaks if a thread dies before it has taken it', async () => {
    const descriptors = () => readdirSync('/proc/self/fd').length;
    const { callee, echo, connection } = await start();
    await connection.call('echo', []);
    const before = descriptors();
    const thread = await addThread(callee);
    await thread.hang();
    const echoed = echo();
    await expect.poll(() => callee.threads.sockets.threads).toEqual([1]);
    await thread.kill();
    await echoed;
    await expect.poll(descriptors).toBeLessThanOrEqual(before);
  });
});
