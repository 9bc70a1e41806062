/**
 * The requests are those that mc and MinIO's SDKs send. test/api/s3/stock-clients/mc.nightly.test.ts runs mc itself.
 */
import { expect, test } from 'vitest';
import { type Ask, elementTexts, errorCode, startTestS3Api } from '../../../test/support/s3-api.ts';

const get = (target: string): Ask => ({ method: 'GET', target });
const events = '<Queue>arn:minio:sqs::hook:webhook</Queue><Event>s3:ObjectAccessed:*</Event>';
const rule = '<Rule><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>';

test.each<[Ask, string, string]>([
  [get('/minio/admin/v3/info'), 'NotImplemented', '`copyset status`'],
  [get('/minio/health/live'), 'NotImplemented', '/healthz'],
  [get('/minio/v2/metrics/cluster'), 'NotImplemented', '/metrics'],
  [get('/bucket?events=s3%3AObjectCreated%3A%2A&ping=10'), 'InvalidRequest', 'webhook'],
  [get('/?events=s3%3AObjectCreated%3A%2A&events=s3%3AObjectRemoved%3A%2A'), 'InvalidRequest', 'webhook'],
  [get('/bucket?replication-metrics=2'), 'InvalidRequest', '`copyset bucket replicate`'],
  [
    {
      method: 'PUT',
      target: '/bucket?notification',
      body: `<NotificationConfiguration><QueueConfiguration>${events}</QueueConfiguration></NotificationConfiguration>`,
    },
    'NotImplemented',
    '--event put,delete',
  ],
  [
    { method: 'PUT', target: '/bucket?lifecycle', body: `<LifecycleConfiguration>${rule}</LifecycleConfiguration>` },
    'MalformedXML',
    'an empty Filter',
  ],
  [{ method: 'POST', target: '/?Action=AssumeRole' }, 'ValidationError', '`copyset role create`'],
])('request %# is not supported, and its error names the replacement', async (ask, code, replacement) => {
  await using s3 = await startTestS3Api();
  const response = await s3.ask(ask);
  const [message] = elementTexts(response.text, 'Message');
  expect([errorCode(response), message]).toEqual([code, expect.stringContaining('not supported')]);
  expect(message).toContain(replacement);
});

test('a bucket named minio works like any other', async () => {
  await using s3 = await startTestS3Api();
  await s3.put('/minio', '');
  expect(errorCode(await s3.get('/minio/health/live'))).toBe('NoSuchKey');
  await s3.put('/minio/health/live', 'data');
  expect((await s3.get('/minio/health/live')).text).toBe('data');
});
