/** A name node or data node must not be able to end the process. */

import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { bugsOf, hostileHttpReplies, startHostileHttpServer } from '../../../test/support/scripted-server.ts';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import { openWebHdfs } from './open-webhdfs.ts';

async function bugsWith(port: number): Promise<readonly string[]> {
  const client = openWebHdfs({
    nameNodes: [`127.0.0.1:${port}`],
    clock: systemClock,
    random: seededRandom(1),
    limits: { maxAttempts: 2, firstPauseMs: 1, connectTimeoutMs: 100, stallTimeoutMs: 100 },
  });
  onTestFinished(() => client.close());
  return await bugsOf({
    stat: client.stat('/a'),
    list: Array.fromAsync(client.list('/')),
    summarize: client.summarize('/'),
    freeBytes: client.freeBytes(),
    readBytes: client.readBytes('/a', { from: 0, to: 4 }),
    write: client.write('/a', new Uint8Array(4)),
    delete: client.delete('/a'),
  });
}

test.each(hostileHttpReplies)('calls end with an ordinary error if a node sends %s', async (_, reply) => {
  const port = await startHostileHttpServer(reply);
  const dataNode = `http://127.0.0.1:${port}/webhdfs/v1/a`;
  const redirect = `HTTP/1.1 307 Redirect\r\nLocation: ${dataNode}\r\nContent-Length: 0\r\n\r\n`;
  expect(await Promise.all([bugsWith(port), bugsWith(await startHostileHttpServer(redirect))])).toEqual([[], []]);
});

test('a write that is refused early sends no more of its memory', async () => {
  const accepted = Promise.withResolvers<Socket>();
  const dataNode = createServer((socket) => {
    socket.write('HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n');
    accepted.resolve(socket);
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void dataNode.close());
  await once(dataNode, 'listening');
  const location = `http://127.0.0.1:${(dataNode.address() as AddressInfo).port}/webhdfs/v1/a`;
  const port = await startHostileHttpServer(
    `HTTP/1.1 307 Redirect\r\nLocation: ${location}\r\nContent-Length: 0\r\n\r\n`,
  );
  const limits = { maxAttempts: 1 };
  const client = openWebHdfs({ nameNodes: [`127.0.0.1:${port}`], clock: systemClock, random: seededRandom(1), limits });
  onTestFinished(() => client.close());
  const body = new Uint8Array(32 * 2 ** 20);
  await expect(client.write('/a', body)).rejects.toThrow();
  body.fill(0xdb);
  for await (const piece of await accepted.promise) expect((piece as Buffer).includes(0xdb)).toBe(false);
});
