import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { expect, test } from 'vitest';
import { TcpProxy } from '../../../../test/support/tcp-proxy.ts';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { Endpoint, generated } from './endpoint.ts';
import { KV } from './generated/rpc_pb.js';
import { putOf } from './transaction.ts';

const missing = whyNoEtcd();
const callTimeoutMs = 2_000;

test.skipIf(missing !== undefined)(
  `history may take longer than a call, but only while the member answers${missing ? `: ${missing}` : ''}`,
  { timeout: 60_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const etcd = stack.adopt(await startEtcd(), (each) => each.stop());
    const [host, port] = etcd.endpoint.split(':');
    const proxy = stack.adopt(await TcpProxy.start(Number(port), host), (each) => each.close());
    const endpoint = new Endpoint(`${proxy.address.host}:${proxy.address.port}`, { clock: systemClock, callTimeoutMs });
    stack.defer(() => endpoint.close());
    const key = utf8('late');
    const history = endpoint.history({ key, startRevision: 1n }, {});
    expect((await history.next()).value).toMatchObject({ created: true });

    // To the client, an event that is written late looks like one that etcd is slow to send.
    const write = () => endpoint.call(generated(KV.method.txn), { success: [putOf(key)] });
    const [late] = await Promise.all([history.next(), systemClock.sleep(callTimeoutMs).then(write)]);
    expect([...late.value.events]).toMatchObject([{ record: { key } }]);

    proxy.blackhole();
    await expect(history.next()).rejects.toMatchObject({ code: 'timeout' });
  },
);

test.skipIf(missing !== undefined)(
  `an attempt to connect that gets no answer is given up${missing ? `: ${missing}` : ''}`,
  { timeout: 60_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const etcd = stack.adopt(await startEtcd(), (each) => each.stop());
    const [host = '', port] = etcd.endpoint.split(':');
    const sockets: Socket[] = [];
    const relay = createServer((front) => {
      if (sockets.push(front.on('error', () => undefined)) === 1) return;
      const back = connect(Number(port), host).on('error', () => undefined);
      sockets.push(back);
      front.pipe(back).pipe(front);
    });
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    stack.defer(() => {
      for (const socket of sockets) socket.destroy();
      relay.close();
    });
    const address = `127.0.0.1:${(relay.address() as AddressInfo).port}`;
    const endpoint = new Endpoint(address, { clock: systemClock, callTimeoutMs });
    stack.defer(() => endpoint.close());
    const read = () => endpoint.call(generated(KV.method.range), { key: utf8('key') });
    await expect(read()).rejects.toMatchObject({ code: 'timeout' });
    await expect.poll(read, { timeout: 40_000 }).toBeDefined();
  },
);
