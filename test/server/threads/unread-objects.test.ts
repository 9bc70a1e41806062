import { MessageChannel } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { type StoreServer, serveStore } from '../../../src/server/threads/serve-store.ts';
import { connectStore } from '../../../src/server/threads/thread-store.ts';
import { startTestS3Api } from '../../support/s3-api.ts';

test('the main thread closes the reader of an object whose bytes are not sent', async () => {
  const { port1, port2 } = new MessageChannel();
  onTestFinished(() => port1.close());
  let mainThread: StoreServer | undefined;
  await using s3 = await startTestS3Api({
    reach: (services) => {
      mainThread = serveStore(services, port2);
      return { ...services, ...connectStore(port1) };
    },
  });
  const etag = (await s3.put('/bucket/large', Buffer.alloc(100_000))).headers.get('etag') ?? '';
  expect((await s3.get('/bucket/large', [['if-none-match', etag]])).status).toBe(304);
  expect((await s3.get('/bucket/large', [['if-match', '"other"']])).status).toBe(412);
  await expect.poll(() => mainThread?.running).toBe(0);
});
