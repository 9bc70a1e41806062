/** Requests that the writers of a multi-primary bucket forward, in S3 threads. */
import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { startJoinedSites } from '../support/joined-sites.ts';
import { elementTexts } from '../support/s3-api.ts';
import { ask } from './raw-site.ts';

test('the home gets a DeleteObjects with conditions, and an upload in another writer needs no home', async () => {
  await using sites = await startJoinedSites(['a', 'b', 'c']);
  const { a, b, c } = sites;
  await b.stop();
  await b.start({ threads: 1 });
  await ask(a, 'PUT /runs');
  await a.admin.replicateBucket({ bucket: 'runs', sites: ['b', 'c'], isMultiPrimary: true });
  for (const { admin } of [b, c])
    await expect
      .poll(async () => (await admin.status()).replication?.[0]?.writers, { timeout: 30_000 })
      .toHaveLength(3);

  const etag = (await ask(b, 'PUT /runs/key', { body: 'data' })).headers.get('etag');
  const objects = `<Delete><Object><Key>key</Key><ETag>${etag}</ETag></Object></Delete>`;
  const headers = [['content-md5', createHash('md5').update(objects).digest('base64')]] as const;
  expect((await ask(b, 'POST /runs?delete', { body: objects, headers })).text).toContain('<Deleted>');
  expect((await ask(b, 'GET /runs/key')).status).toBe(404);

  await a.stop();
  const [id] = elementTexts((await ask(c, 'POST /runs/parts?uploads')).text, 'UploadId');
  const part = (await ask(b, `PUT /runs/parts?partNumber=1&uploadId=${id}`, { body: 'part' })).headers.get('etag');
  const parts = `<Part><PartNumber>1</PartNumber><ETag>${part}</ETag></Part>`;
  const body = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`;
  expect((await ask(b, `POST /runs/parts?uploadId=${id}`, { body })).text).toContain('<CompleteMultipartUploadResult');
  expect((await ask(b, 'GET /runs/parts')).text).toBe('part');
}, 180_000);
