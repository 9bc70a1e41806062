import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { systemClock } from '../../base/clock.ts';
import { findBucket } from '../../store/catalog/buckets.ts';
import { Backlog } from './backlog.ts';
import { Follower } from './follower.ts';
import { type TargetProgress, targetProgressCodec } from './records.ts';

test('a scan that loses the log goes on, and the watermark waits for a second one', async () => {
  const { kv, store } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('photos');
  const put = (key: string) => store.put('photos', key, { headers: { metadata: {} }, body: bodyOf(Buffer.alloc(0)) });
  for (let at = 1_000; at < 2_001; at++) await put(`k${at}`);
  const { record: bucket } = await findBucket(kv, 'photos');
  const names = { id: '01'.repeat(8), name: 'copy', bucket: 'photos', bucketId: bucket.id, prefix: '', url: '/copy' };
  const target = { ...names, deletes: false, overwrites: false, scans: 0 };
  let stored: TargetProgress | undefined;
  const keysOfNextRun = async () => {
    const backlog = new Backlog();
    using follower = new Follower({ kv, clock: systemClock }, target, backlog, stored);
    await follower.step(bucket, {});
    const keys: string[] = [];
    for (let next = backlog.take(() => true); next !== undefined; next = backlog.take(() => true)) keys.push(next.key);
    for (const key of keys) backlog.finish(key);
    const progress = { ...follower.position(), watermarkMs: 0, uncopiedObjects: 0 };
    stored = targetProgressCodec.decode(targetProgressCodec.encode(progress));
    return keys;
  };
  await keysOfNextRun();
  await put('added');
  await kv.trim((await kv.status()).revision);
  for (const first of ['k1500', 'k2000', 'added', 'k1499', 'k1999']) {
    expect(stored?.handledMs).toBe(0);
    expect((await keysOfNextRun())[0]).toBe(first);
  }
  expect(stored?.handledMs).toBeGreaterThan(0);
});
