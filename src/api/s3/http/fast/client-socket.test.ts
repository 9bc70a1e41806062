import { Readable } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { expect, test } from 'vitest';
import { encryptedSocket } from './client-socket.ts';

test('a paused TLS socket stops reading after a few records, however small they are', () => {
  const socket = new Readable({ read: () => undefined });
  encryptedSocket(socket as TLSSocket, { buffer: () => new Uint8Array(16), callback: () => false });
  socket.pause();
  let records = 1;
  while (socket.push(Buffer.alloc(1))) records += 1;
  expect(records).toBeLessThanOrEqual(1024);
});
