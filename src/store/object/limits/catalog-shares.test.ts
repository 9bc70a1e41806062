import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { findBucket } from '../../catalog/buckets.ts';
import { setQuota } from '../../catalog/quotas.ts';
import { expireFinishedUploads, findUpload, markCompleting } from '../../catalog/uploads.ts';
import { createObjectStore } from '../object-store.ts';
import { CatalogShares } from './catalog-shares.ts';

const headers = { ...noHeaders, metadata: { padding: 'x'.repeat(1_500) } };
const tooLarge = { details: { obstacle: 'etcd.share' } };

test('a bucket with a quota cannot take the last space of the catalog', async () => {
  const { kv, context } = await startMemoryStorage({ volumes: 3 });
  let availableBytes: number | undefined;
  let nowMs = 0;
  const shares = new CatalogShares(() => availableBytes, { monotonicMs: () => nowMs });
  const store = createObjectStore({ ...context, kv: shares.guard(context.kv) });
  const empty = () => bodyOf(new Uint8Array());
  const put = (bucket: string, key = 'a') => store.put(bucket, key, { body: empty(), headers });
  const begin = async () => ({ bucket: 'large', key: 'a', id: await store.createUpload('large', 'a', { headers }) });
  for (const bucket of ['large', 'small', 'unlimited']) await store.createBucket(bucket);
  // These uploads leave only one object. They end before the quota is set, so their results stay in the catalog.
  for (let at = 0; at < 10; at++) {
    const upload = await begin();
    const { etag } = await store.putPart(upload, 1, empty());
    await store.completeUpload(upload, { parts: [{ number: 1, etag }] });
  }
  for (const bucket of ['large', 'small']) await setQuota(kv, bucket, 1e9, context);
  const open = await begin();

  availableBytes = 10_000;
  for (const bucket of ['large', 'small']) {
    await put(bucket);
    await expect(put(bucket)).rejects.toMatchObject({ code: 'busy' });
  }
  await shares.round(kv, {});
  await expect(put('large')).rejects.toMatchObject(tooLarge);
  await expect(begin()).rejects.toMatchObject(tooLarge);
  await expect(store.putPart(open, 1, empty())).rejects.toMatchObject(tooLarge);
  await expect(store.completeUpload(open, { parts: [{ number: 1, etag: 'wrong' }] })).rejects.toMatchObject(tooLarge);
  await expect(store.changeObject('large', 'a', { tags: { a: 'b' } })).rejects.toMatchObject(tooLarge);
  await put('small');
  for (let at = 0; at < 10; at++) await put('unlimited', `${at}`);

  await store.abortUpload(open);
  await store.delete('large', 'a');
  await expireFinishedUploads(kv, Number.POSITIVE_INFINITY);
  nowMs += 60_000;
  await shares.round(kv, {});
  await put('large');
});

test('a bucket whose uploads are slowed down keeps its locks', async () => {
  const { kv, context } = await startMemoryStorage({ volumes: 3 });
  const shares = new CatalogShares(() => 100_000, { monotonicMs: () => 0 });
  const store = createObjectStore({ ...context, kv: shares.guard(context.kv) });
  await store.createBucket('busy');
  await setQuota(kv, 'busy', 1e9, context);
  const lock = { bucket: 'busy', name: 'leader', ttlMs: 15_000 };
  const { token } = await store.acquireLock(lock, { accessKey: 'key' });
  const fill = async () => {
    for (let at = 0; at < 10; at++) await store.createUpload('busy', 'a', { headers });
  };
  await expect(fill()).rejects.toMatchObject({ code: 'busy' });
  expect(await store.renewLock({ ...lock, token }, {})).toMatchObject({ token });
});

test('racing aborts write the record of their upload only once', async () => {
  const { kv, context } = await startMemoryStorage({ volumes: 3 });
  const store = createObjectStore(context);
  await store.createBucket('large');
  const id = await store.createUpload('large', 'a', { headers });
  const upload = await findUpload(kv, (await findBucket(kv, 'large')).record, 'a', { id });
  const { revision } = await kv.status();
  await Promise.all([1, 2, 3].map(() => markCompleting(kv, upload)));
  expect((await kv.changes(revision, 10)).flatMap(({ puts }) => puts)).toHaveLength(1);
});
