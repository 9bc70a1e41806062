import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { connectFaultyClient } from '../../../test/support/invalid-tls.ts';
import { testCertificate } from '../../../test/support/test-certificate.ts';
import { closeOnError } from './tls-errors.ts';

test('a socket without a TLS server is closed after an invalid record', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const client = connectFaultyClient((server.address() as AddressInfo).port, 'hello');
  const [accepted] = (await once(server, 'connection')) as [Socket];
  const secure = new TLSSocket(accepted, { isServer: true, ...testCertificate });
  closeOnError(secure);
  await once(secure, 'data');
  client.sendInvalidRecord();
  await expect.poll(() => client.socket.closed).toBe(true);
});
