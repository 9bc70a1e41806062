import { once } from 'node:events';
import type { Server } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { listen, stopListening, urlOf } from './http-listener.ts';

test('silent connections do not keep out a health check', async () => {
  const server = await listen(async (_, response) => void response.end('ok'), { host: '127.0.0.1', port: 0 });
  onTestFinished(() => stopListening(server));
  const silent: Socket[] = [];
  for (let at = 0; at < 300; at++) {
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').resume();
    await once(socket, 'connect');
    silent.push(socket.on('error', () => undefined));
  }
  expect(await (await fetch(urlOf(server))).text()).toBe('ok');
  await expect.poll(() => silent.filter(({ destroyed }) => destroyed).length).toBe(301 - 256);
});

async function connectTo(server: Server, localAddress = '127.0.0.1'): Promise<Socket> {
  const socket = connect({ port: (server.address() as AddressInfo).port, host: '127.0.0.1', localAddress });
  onTestFinished(() => void socket.destroy());
  await Promise.all([once(socket, 'connect'), once(server, 'connection')]);
  return socket.on('error', () => undefined);
}

const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`;

test('clients that do not read their responses do not keep out a health check', async () => {
  // This is more than a Unix socket buffers. TCP would need many times as much.
  const large = Buffer.alloc(2 ** 20);
  const path = join(tmpdir(), `copyset-listener-${process.pid}.sock`);
  const server = await listen(async ({ url }, response) => void response.end(url === '/' ? 'ok' : large), { path });
  onTestFinished(() => stopListening(server));
  for (let at = 0; at < 256; at++) {
    const socket = connect(path).on('error', () => undefined);
    onTestFinished(() => void socket.destroy());
    socket.write(get('/large'));
    await once(server, 'request');
  }
  expect(await text(connect(path).end(get('/')))).toContain('200 OK');
});

test.runIf(process.platform === 'linux')('a flood does not close the connections of other machines', async () => {
  const server = await listen(async (_, response) => void response.end('ok'), { host: '127.0.0.1', port: 0 });
  onTestFinished(() => stopListening(server));
  const slow = await connectTo(server);
  for (let at = 0; at < 300; at++) await connectTo(server, '127.0.0.2');
  expect(await text(slow.end(get('/')))).toContain('200 OK');
});

test('a client cannot pile up responses by sending many requests at once', async () => {
  let handled = 0;
  const server = await listen(async () => void handled++, { host: '127.0.0.1', port: 0 });
  onTestFinished(() => stopListening(server));
  (await connectTo(server)).write(get('/').repeat(100));
  await expect.poll(() => handled).toBe(4);
});
