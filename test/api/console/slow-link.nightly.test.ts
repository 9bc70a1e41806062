/** The admin listener gives a request 30 seconds to arrive. Only the uploads of the console may take longer. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { startServer } from '../../../src/server/library/index.ts';
import { HttpBrowser, s3Path } from './http-browser.ts';

test('a slow upload succeeds, but silent requests are closed', async () => {
  await using server = await startServer();
  const browser = await HttpBrowser.signedIn((await server.admin.status()).admin as string, server.credentials);
  await browser.s3('PUT', '/models');
  const [pieces, piece] = [64, Buffer.alloc(2 ** 18)];
  const headers = { 'content-length': String(pieces * piece.byteLength) };
  const silent = [
    browser.open('/session', { method: 'POST', headers }),
    browser.open('/v1/status', { method: 'POST', headers }),
    browser.open(s3Path('/models/silent'), { method: 'PUT', headers }),
  ].map(({ request, reply }) => {
    request.write('{');
    return reply.catch((error: NodeJS.ErrnoException) => error.code);
  });
  const slow = browser.open(s3Path('/models/slow'), { method: 'PUT', headers });
  for (let at = 0; at < pieces; at++) await sleep(1_100).then(() => slow.request.write(piece));
  expect((await slow.reply).status).toBe(200);
  expect(await Promise.all(silent)).toEqual(['ECONNRESET', 'ECONNRESET', 'ECONNRESET']);
});
