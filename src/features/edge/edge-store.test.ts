import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { edgeServices } from './edge-store.ts';

test('an edge refers writes, checkpoints and reads of a bucket that it has not listed to the upstream', async () => {
  const { context, store } = await startMemoryStorage({ volumes: 3 });
  const [bucket, key, headers] = ['models', 'key', { metadata: {} }];
  await store.createBucket(bucket);
  // Only downloads use the fetcher.
  const deps = { context, fetcher: undefined as never, freeBytes: () => 0, serves: () => false };
  const { store: edge, checkpoints } = edgeServices(deps, () =>
    expect.unreachable('only the S3 API forwards requests'),
  );
  const calls = [
    () => edge.get(bucket, key),
    () => edge.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1 }),
    () => edge.put(bucket, key, { headers, body: bodyOf(Buffer.from('content')) }),
    () => edge.copy({ bucket, key }, { bucket, key: 'copy' }),
    () => edge.changeObject(bucket, key, { tags: {} }),
    () => edge.delete(bucket, key),
    () => edge.createUpload(bucket, key, { headers }),
    () => edge.createBucket('other'),
    () => edge.changeBucket(bucket, { versioning: 'enabled' }),
    () => edge.deleteBucket(bucket),
    () => checkpoints.listCheckpointRules(bucket),
    () => checkpoints.listCheckpoints(bucket, { prefix: '' }),
    () => checkpoints.latestCheckpoint(bucket, 'run/'),
    () => checkpoints.checkpointProgress(bucket, 'run/1/'),
    () => checkpoints.commitCheckpoint(bucket, { path: 'run/1/', step: 1 }),
  ];
  for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'site.not_home' });
});
