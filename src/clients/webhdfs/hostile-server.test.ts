/** A name node or data node must not be able to end the process. */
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
