import { once } from 'node:events';
import { request } from 'node:http';
import { type AddressInfo, connect, createServer } from 'node:net';
import { expect, test } from 'vitest';
import { maxPendingConnections } from '../../../base/net/pending-connections.ts';
import type { SiteFile } from '../../startup/site/site-file.ts';
import { openRelay } from './relay.ts';

test('another user of the machine can neither occupy the relay nor use it', async () => {
  await using member = createServer((socket) => socket.resume());
  await once(member.listen(0, '127.0.0.1'), 'listening');
  using stack = new DisposableStack();
  const peer = `127.0.0.1:${(member.address() as AddressInfo).port}`;
  const file = { self: { id: 'a' }, record: { nodes: [{ id: 'b', peer }] } } as unknown as SiteFile;
  const relay = await openRelay(stack, { file, bindHost: '127.0.0.1' });
  const { hostname, port, username, password } = new URL(relay?.url ?? '');
  const tunnel = async (login: string) => {
    const headers = { 'proxy-authorization': `Basic ${btoa(login)}` };
    const call = request({ hostname, port, method: 'CONNECT', path: peer, headers }).end();
    const [response, socket] = await once(call, 'connect');
    socket.destroy();
    return response.statusCode;
  };
  for (let count = 0; count < maxPendingConnections; count++) {
    const idle = stack.adopt(connect(Number(port), hostname), (socket) => socket.destroy());
    await once(idle, 'connect');
  }
  expect(await tunnel(`${username}:${password}`)).toBe(200);
  await expect(tunnel('etcd:guess')).rejects.toThrow('socket hang up');
});
