import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { BodyReader, type BodyRequest } from './body-reader.ts';

/** Returns the pieces in which the response is sent. The piece `end` closes the connection. */
let respond: (request: string) => readonly string[];
let server: Server;
let connections: number;
let reader: BodyReader;

beforeEach(async () => {
  connections = 0;
  reader = new BodyReader(500);
  server = createServer((socket) => {
    connections += 1;
    socket.on('error', () => undefined);
    socket.on('data', (request) => void send(socket, respond(request.toString())));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
});
afterEach(() => {
  reader.close();
  server.close();
});

async function send(socket: Socket, pieces: readonly string[]): Promise<void> {
  for (const piece of pieces) {
    if (piece === 'end') socket.destroy();
    else socket.write(piece);
    await sleep(5);
  }
}

async function read(more: Partial<BodyRequest> = {}): Promise<string | undefined> {
  const { port } = server.address() as AddressInfo;
  const take = (bytes: number) => (bytes > 1000 ? undefined : new Uint8Array(bytes));
  const body = await reader.read({
    host: '127.0.0.1',
    port,
    target: '/a',
    headers: [],
    from: undefined,
    take,
    ...more,
  });
  return body && Buffer.from(body).toString();
}

test('reads responses that arrive in any pieces, one after the other on one connection', async () => {
  respond = () => ['HTTP/1.1 200 OK\r\nContent-', 'Length: 11\r\n\r', '\nhel', 'lo wor', 'ld'];
  expect(await read()).toBe('hello world');
  respond = () => ['HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n'];
  expect(await read()).toBe('');
  respond = (request) => [
    `HTTP/1.1 206 Partial\r\nContent-Range: bytes 5-6/9\r\nContent-Length: 2\r\n\r\n${request[5]}b`,
  ];
  expect(await read({ from: 5 })).toBe('ab');
  expect(connections).toBe(1);
});

test.each([
  ['an error', ['HTTP/1.1 404 Not Found\r\nContent-Length: 1\r\n\r\nx']],
  ['a body of unknown length', ['HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n']],
  ['more bytes than announced', ['HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nxy']],
  ['too many bytes', ['HTTP/1.1 200 OK\r\nContent-Length: 1001\r\n\r\n']],
  ['a connection that closes early', ['HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello', 'end']],
  ['a body that stalls', ['HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello']],
  ['something else than HTTP', ['220 mail.example.com\r\n\r\n']],
  ['an endless head', [`HTTP/1.1 200 OK\r\nx: ${'x'.repeat(20_000)}`]],
])('leaves the response to others: %s', async (_, pieces) => {
  respond = () => pieces;
  expect(await read()).toBeUndefined();
  respond = () => ['HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nx'];
  expect(await read()).toBe('x');
});

test('uses another connection after one that the server closes', async () => {
  respond = () => ['HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx'];
  expect([await read(), await read()]).toEqual(['x', 'x']);
  expect(connections).toBe(2);
});

test('reads into memory that threads share', async () => {
  respond = () => ['HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nab', 'cd', 'ef'];
  expect(await read({ take: (bytes) => new Uint8Array(new SharedArrayBuffer(bytes + 3), 3) })).toBe('abcdef');
});

test('expects the requested range', async () => {
  respond = () => ['HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nx'];
  expect(await read({ from: 5 })).toBeUndefined();
});

test('ends when it is aborted', async () => {
  respond = () => [];
  expect(await read({ signal: AbortSignal.timeout(20) })).toBeUndefined();
  expect(await read({ signal: AbortSignal.abort() })).toBeUndefined();
});

test('does not send a request that contains a line break', async () => {
  respond = () => ['HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n'];
  expect(await read({ target: '/a\r\n' })).toBeUndefined();
  expect(await read({ headers: [['a\r\nb', 'c']] })).toBeUndefined();
  expect(await read({ headers: [['a', 'b\r\nc: d']] })).toBeUndefined();
  expect(connections).toBe(0);
});
