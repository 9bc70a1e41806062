import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { testSecret } from '../../../test/support/rpc.ts';
import { CopysetError } from '../../base/errors.ts';
import { KiB } from '../../base/units.ts';
import { FramedSocket } from './framed-socket.ts';
import { encodeFrame, frameKinds } from './frames.ts';
import { tlsClient, tlsServer } from './handshake.ts';

test('a body is not filled after a promise has closed the connection between two TLS records', async () => {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
  const client = tlsClient(testSecret)(connect(address), () => undefined).on('error', () => undefined);
  onTestFinished(() => {
    client.destroy();
    server.close();
  });
  const [accepted] = (await once(server, 'connection')) as [Socket];
  const secure = await new Promise<TLSSocket>((resolve) =>
    tlsServer(() => ({ secret: testSecret }))(accepted, resolve),
  );
  const framed = new FramedSocket(secure);
  const into = new Uint8Array(new SharedArrayBuffer(40 * KiB));
  framed.onFrame = () => {
    queueMicrotask(() => framed.close(new CopysetError('closed', 'it is no longer needed')));
    // The next user of the memory may write to it at once.
    return { into, done: () => undefined, abandon: () => into.fill(2) };
  };
  client.write(Buffer.concat(encodeFrame({ kind: frameKinds.response, body: [Buffer.alloc(into.byteLength, 1)] })));
  await once(secure, 'close');
  expect(new Set(into)).toEqual(new Set([2]));
});
