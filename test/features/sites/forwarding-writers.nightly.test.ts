/** Requests that the writers of a multi-primary bucket forward, in data threads. */
import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { elementTexts } from '../../support/s3-api.ts';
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

test('with object lock, a writer lets the home decide locks and the deletes of versions', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.stop();
  await a.start({ threads: 1 });
  await ask(a, 'PUT /runs');
  await ask(a, 'PUT /runs?versioning', {
    body: '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>',
  });
  await a.admin.replicateBucket({ bucket: 'runs', sites: ['b'], isMultiPrimary: true });
  await expect
    .poll(async () => (await b.admin.status()).replication?.[0]?.writers, { timeout: 30_000 })
    .toHaveLength(2);
  const rule = '<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>';
  const enabled = '<ObjectLockEnabled>Enabled</ObjectLockEnabled>';
  const body = `<ObjectLockConfiguration>${enabled}${rule}</ObjectLockConfiguration>`;
  expect((await ask(b, 'PUT /runs?object-lock', { body })).status).toBe(200);

  const id = (await ask(b, 'PUT /runs/key', { body: 'data' })).headers.get('x-amz-version-id');
  const hold = (status: string) =>
    ask(b, 'PUT /runs/key?legal-hold', { body: `<LegalHold><Status>${status}</Status></LegalHold>` });
  const headers = [['x-amz-bypass-governance-retention', 'true']] as const;
  expect((await ask(b, `DELETE /runs/key?versionId=${id}`)).text).toContain('governance retention');
  await hold('ON');
  expect((await ask(b, `DELETE /runs/key?versionId=${id}`, { headers })).text).toContain('legal hold');
  await hold('OFF');
  const objects = `<Delete><Object><Key>key</Key><VersionId>${id}</VersionId></Object></Delete>`;
  expect((await ask(b, 'POST /runs?delete', { body: objects, headers })).text).toContain('<Deleted>');
  expect((await ask(b, 'GET /runs/key')).status).toBe(404);
}, 180_000);
