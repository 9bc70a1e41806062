import { once } from 'node:events';
import { fstatSync } from 'node:fs';
import { type AddressInfo, connect as connectPlain, createServer as createPlainServer, type Socket } from 'node:net';
import { Readable } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect, createServer } from 'node:tls';
import { describe, expect, onTestFinished, test } from 'vitest';
import { testCertificate } from '../../../test/support/test-certificate.ts';
import { seededRandom } from '../random.ts';
import { KiB, MiB } from '../units.ts';
import { descriptorOf, holdReads, readInto, setReading, socketBelow, takeOver } from './socket-handle.ts';

async function plainPair(options = {}) {
  const server = createPlainServer(options).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connectPlain((server.address() as AddressInfo).port, '127.0.0.1');
  const [accepted] = (await once(server, 'connection')) as [Socket];
  onTestFinished(() => {
    for (const socket of [client, accepted]) socket.destroy();
    server.close();
  });
  return { server, client, accepted };
}

/** Resolves when the other side has had time to read the text. */
async function deliver(client: Socket, text: string): Promise<void> {
  await new Promise((resolve) => client.write(text, resolve));
  for (let count = 0; count < 5; count++) await nextIteration();
}

test('a new socket continues with the handle of an accepted one and reads into the given memory', async () => {
  const { server, client, accepted } = await plainPair({ pauseOnConnect: true, allowHalfOpen: true });
  const buffer = Buffer.alloc(16);
  let readBytes = 0;
  const onBytes = (bytes: Uint8Array) => {
    readBytes += bytes.byteLength;
    return true;
  };
  const { socket: own } = takeOver(accepted, { buffer, onBytes });
  client.write('hello');
  await expect.poll(() => buffer.toString('latin1', 0, readBytes)).toBe('hello');
  own.write('back');
  expect(((await once(client, 'data')) as [Buffer])[0].toString()).toBe('back');
  expect(own.remoteAddress).toBe('127.0.0.1');
  client.end();
  await once(own, 'end');
  server.close(); // the server no longer counts the connection
  await once(server, 'close');
  own.destroy();
  await once(client, 'close');
});

test('a socket has a descriptor until it is destroyed', async () => {
  const { accepted } = await plainPair();
  expect(fstatSync(descriptorOf(accepted)).isSocket()).toBe(true);
  accepted.destroy();
  expect(descriptorOf(accepted)).toBeLessThan(0);
});

test('the reads from the kernel can be stopped and continued', async () => {
  const { client, accepted } = await plainPair();
  setReading(accepted, false);
  await deliver(client, 'hello');
  expect(accepted.bytesRead).toBe(0);
  setReading(accepted, true);
  await expect.poll(() => accepted.bytesRead).toBe(5);
});

test('a socket whose reads are held reads nothing, even if it is resumed', async () => {
  const { client, accepted } = await plainPair({ pauseOnConnect: true });
  const release = holdReads(accepted);
  accepted.resume();
  await deliver(client, 'hello');
  expect(accepted.bytesRead).toBe(0);
  release();
  await expect.poll(() => accepted.bytesRead).toBe(5);
});

test('a TLS connection knows the socket that its server has accepted, and its descriptor', async () => {
  const server = createServer(testCertificate);
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  connect({ host: '127.0.0.1', port, ca: testCertificate.cert, servername: 'localhost' }).resume();
  const [[accepted], [secure]] = await Promise.all([once(server, 'connection'), once(server, 'secureConnection')]);
  expect(socketBelow(secure)).toBe(accepted);
  expect(fstatSync(descriptorOf(secure)).isSocket()).toBe(true);
  secure.end();
});

test.each([true, false])('a TLS socket delivers all bytes, and few after a pause (onread: %s)', async (hasOnread) => {
  const [scratch, sent] = [new Uint8Array(64 * KiB), seededRandom(1).bytes(MiB)];
  const pieces: Buffer[] = [];
  let [bytesInScratch, bytesSinceResume] = [0, 0];
  const server = createServer(testCertificate, (socket) => {
    if (!hasOnread) Reflect.get(socket, '_handle').useUserBuffer = undefined;
    readInto(socket, scratch, (bytes) => {
      pieces.push(Buffer.from(bytes));
      bytesSinceResume += bytes.byteLength;
      if (bytes.buffer === scratch.buffer) bytesInScratch += bytes.byteLength;
      return false;
    });
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  connect({ host: '127.0.0.1', port, ca: testCertificate.cert, servername: 'localhost' }).end(sent).resume();
  const [socket] = (await once(server, 'secureConnection')) as [Socket];
  while (!socket.readableEnded) {
    for (let iteration = 0; iteration < 3; iteration++) await nextIteration();
    // One read from the kernel can complete a record that an earlier one has begun.
    expect(bytesSinceResume).toBeLessThanOrEqual(80 * KiB);
    bytesSinceResume = 0;
    socket.resume();
  }
  expect(Buffer.concat(pieces).equals(sent)).toBe(true);
  expect(bytesInScratch).toBe(hasOnread ? MiB : 0);
});

async function securePair() {
  const server = createServer(testCertificate);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const client = connect({ host: '127.0.0.1', port, ca: testCertificate.cert, servername: 'localhost' });
  const [accepted] = (await once(server, 'secureConnection')) as [Socket];
  onTestFinished(() => {
    for (const socket of [client, accepted]) socket.destroy();
    server.close();
  });
  return { client, accepted };
}

describe.each([
  ['plain', plainPair],
  ['TLS', securePair],
])('a %s socket that is given other memory for its next read', (_, pair) => {
  test('fills exactly that memory, and then returns to its own', async () => {
    const { client, accepted } = await pair();
    const [scratch, sent] = [new Uint8Array(KiB), seededRandom(2).bytes(MiB)];
    const shared = new Uint8Array(new SharedArrayBuffer(MiB));
    const end = 500_001;
    const pieces: Buffer[] = [];
    let at = 0;
    const onBytes = (bytes: Uint8Array) => {
      pieces.push(Buffer.from(bytes));
      at += bytes.byteLength;
      return true;
    };
    readInto(accepted, scratch, onBytes, () => (at < end ? shared.subarray(at, end) : undefined));
    client.end(sent);
    await once(accepted, 'end');
    expect(Buffer.concat(pieces).equals(sent)).toBe(true);
    const expected = Buffer.from(sent).fill(0, 0, pieces[0]?.byteLength).fill(0, end);
    expect(expected.equals(shared)).toBe(true);
  });

  test.each(['during a read', 'between reads'])('leaves it alone after it is destroyed %s', async (when) => {
    const { client, accepted } = await pair();
    const shared = new Uint8Array(new SharedArrayBuffer(MiB));
    const closed = once(accepted, 'close');
    const onBytes = () => {
      if (when === 'during a read') accepted.destroy();
      return true;
    };
    readInto(accepted, new Uint8Array(KiB), onBytes, () => shared);
    client.on('error', () => undefined);
    if (when === 'between reads') await deliver(client, 'a');
    client.write(Buffer.alloc(64 * KiB, 1));
    if (when === 'between reads') accepted.destroy();
    await closed;
    expect(shared.includes(1)).toBe(false);
  });
});

test('without onread, a paused socket stops reading after a few records, however small they are', () => {
  const socket = new Readable({ read: () => undefined });
  readInto(socket as Socket, new Uint8Array(16), () => false);
  socket.pause();
  let records = 1;
  while (socket.push(Buffer.alloc(1))) records += 1;
  expect(records).toBeLessThanOrEqual(1024);
});
