import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { Readable } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect, createServer } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { testCertificate } from '../../../test/support/test-certificate.ts';
import { seededRandom } from '../random.ts';
import { KiB, MiB } from '../units.ts';
import { readInto } from './socket-handle.ts';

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

test('without onread, a paused socket stops reading after a few records, however small they are', () => {
  const socket = new Readable({ read: () => undefined });
  readInto(socket as Socket, new Uint8Array(16), () => false);
  socket.pause();
  let records = 1;
  while (socket.push(Buffer.alloc(1))) records += 1;
  expect(records).toBeLessThanOrEqual(1024);
});
