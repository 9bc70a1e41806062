import { expect, test } from 'vitest';
import { errorCode, startTestS3Api } from '../../../../test/support/s3-api.ts';
import { type BucketId, newId } from '../../../contracts/storage/ids.ts';
import { addBucket, findBucket, maxBuckets } from '../../../store/catalog/buckets.ts';

test('concurrent clients cannot exceed the limit of buckets, but a restore or a rejoin can', async () => {
  await using s3Api = await startTestS3Api();
  const { kv, random } = s3Api.storage.context;
  const { record } = await findBucket(kv, 'bucket');
  const restore = (name: string) => addBucket(kv, { ...record, id: newId<BucketId>(random), name });
  for (let count = 1; count < maxBuckets - 5; count++) await restore(`old-${count}`);
  const racing = Array.from({ length: 40 }, (_, at) => s3Api.storage.store.createBucket(`new-${at}`));
  expect((await Promise.allSettled(racing)).filter(({ status }) => status === 'fulfilled')).toHaveLength(5);

  const refused = await s3Api.put('/another', '');
  expect([refused.status, errorCode(refused)]).toEqual([400, 'TooManyBuckets']);
  // Some clients create their bucket before each upload.
  expect((await s3Api.put('/bucket', '')).status).toBe(200);

  await restore('restored');
  await s3Api.delete('/old-1');
  expect((await s3Api.put('/another', '')).status).toBe(400);
  await s3Api.delete('/old-2');
  expect((await s3Api.put('/another', '')).status).toBe(200);
}, 30_000);
