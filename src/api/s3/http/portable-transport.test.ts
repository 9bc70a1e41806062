import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { systemClock } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';
import { defaultS3Limits } from '../limits.ts';
import { PortableTransport } from './portable-transport.ts';

test('the memory of a body is freed when it is released', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const upload = request({ host: '127.0.0.1', port, method: 'PUT' });
  upload.on('error', () => undefined).end(Buffer.alloc(4 * MiB));
  const [incoming, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse];
  const options = { clock: systemClock, limits: defaultS3Limits, expectsContinue: false };
  let keptBytes = 0;
  for await (const buffer of new PortableTransport(incoming, response, options).readBody()) {
    buffer.release();
    keptBytes += buffer.bytes.byteLength;
  }
  expect(keptBytes).toBeLessThan(MiB);
});
