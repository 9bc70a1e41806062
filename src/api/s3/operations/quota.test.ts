import { expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api } from '../../../../test/support/s3-api.ts';
import { systemClock } from '../../../base/clock.ts';
import { requestQuota, setQuota } from '../../../store/catalog/quotas.ts';

const dataOf = (units: number) => 'x'.repeat(units * 10_000);

test('a bucket refuses what exceeds its quota, in the way that clients do not repeat', async () => {
  await using s3Api = await startTestS3Api();
  await setQuota(s3Api.storage.context.kv, 'bucket', 100_000, { clock: systemClock });
  expect((await s3Api.put('/bucket/a', dataOf(8))).status).toBe(200);
  const refused = await s3Api.put('/bucket/b', dataOf(3));
  expect([refused.status, errorCode(refused)]).toEqual([403, 'QuotaExceeded']);
  expect(refused.text).toContain('The quota of bucket bucket is 100000 bytes');
  expect(errorCode(await s3Api.put('/bucket/b', '', [['x-amz-copy-source', '/bucket/a']]))).toBe('QuotaExceeded');
  expect((await s3Api.put('/bucket/a', dataOf(10))).status).toBe(200);
  await s3Api.delete('/bucket/a');
  expect((await s3Api.put('/bucket/b', dataOf(3))).status).toBe(200);
});

test('the parts of an unfinished upload count, so that its completion needs no more space', async () => {
  await using s3Api = await startTestS3Api();
  await setQuota(s3Api.storage.context.kv, 'bucket', 100_000, { clock: systemClock });
  const [id] = elementTexts((await s3Api.post('/bucket/big?uploads')).text, 'UploadId');
  expect(errorCode(await s3Api.put(`/bucket/big?partNumber=1&uploadId=${id}`, dataOf(11)))).toBe('QuotaExceeded');
  const part = await s3Api.put(`/bucket/big?partNumber=1&uploadId=${id}`, dataOf(8));
  expect(errorCode(await s3Api.put(`/bucket/big?partNumber=2&uploadId=${id}`, dataOf(3)))).toBe('QuotaExceeded');
  expect((await s3Api.put('/bucket/a', 'x'.repeat(20_000 - 1030))).status).toBe(200);
  const parts = `<Part><PartNumber>1</PartNumber><ETag>${part.headers.get('etag')}</ETag></Part>`;
  const complete = () =>
    s3Api.post(`/bucket/big?uploadId=${id}`, `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`);
  expect((await complete()).status).toBe(200);
});

test.each([setQuota, requestQuota])('a tenant cannot shed a quota by deleting its bucket (%#)', async (limit) => {
  await using s3Api = await startTestS3Api();
  const { kv } = s3Api.storage.context;
  await limit(kv, 'bucket', 100_000, { clock: systemClock });
  const refused = await s3Api.delete('/bucket');
  expect([refused.status, errorCode(refused)]).toEqual([409, 'InvalidBucketState']);
  expect(refused.text).toContain('copyset bucket quota bucket none');
  await setQuota(kv, 'bucket', undefined, { clock: systemClock });
  expect((await s3Api.delete('/bucket')).status).toBe(204);
});

test('empty objects with large metadata fill a quota, and are listed with their true size', async () => {
  await using s3Api = await startTestS3Api();
  await setQuota(s3Api.storage.context.kv, 'bucket', 10_000, { clock: systemClock });
  const statuses = [];
  for (const key of ['a', 'b', 'c', 'd'])
    statuses.push((await s3Api.put(`/bucket/${key}`, '', [['x-amz-meta-a', 'x'.repeat(2000)]])).status);
  expect(statuses).toEqual([200, 200, 200, 403]);
  expect(elementTexts((await s3Api.get('/bucket')).text, 'Size')).toEqual(['0', '0', '0']);
});
