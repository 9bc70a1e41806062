/** Counts the reads of requests and idle jobs when a store has very many versions, parts, uploads, rules or locks. */
import { expect, test } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { seededRandom } from '../../src/base/random.ts';
import { MiB } from '../../src/base/units.ts';
import { changeBucket } from '../../src/store/catalog/buckets.ts';
import { versionCodec } from '../../src/store/catalog/records/version.ts';
import { allUploads } from '../../src/store/catalog/uploads.ts';
import { deleteMarker } from '../../src/store/catalog/versions.ts';
import { MemoryKv } from '../../src/store/kv/memory/memory-kv.ts';
import { LockExpiry } from '../../src/store/object/app-locks.ts';
import { bodyOf } from '../support/bodies.ts';
import { lifecycleOf, passesOf } from '../support/lifecycle.ts';
import { putVersions } from '../support/many-records.ts';
import { startMemoryStorage } from '../support/memory-storage.ts';
import { countingReads } from '../support/read-counter.ts';

const headers = { metadata: {} };

async function start() {
  const { kv, costOf } = countingReads(new MemoryKv({ random: seededRandom(1) }));
  const time = { nowMs: 0 };
  const clock = { ...systemClock, monotonicMs: () => time.nowMs, wallMs: () => 1e12 + time.nowMs };
  const storage = await startMemoryStorage({ volumes: 3, kv, clock });
  await storage.store.createBucket('bucket');
  return { ...storage, costOf, time, clock };
}

test('the null version is found, replaced and deleted without reading the versions around it', async () => {
  const { kv, store, costOf } = await start();
  const put = (bytes: number) => store.put('bucket', 'key', { headers, body: bodyOf(new Uint8Array(bytes)) });
  const headNull = () => store.head('bucket', 'key', { versionId: 'null' });
  const cheaply = async (work: () => Promise<unknown>) => expect((await costOf(work)).entries).toBeLessThan(50);
  await put(1);
  for (const bytes of [1, 2]) {
    await changeBucket(kv, 'bucket', (bucket) => ({ ...bucket, versioning: 'enabled' }));
    for (let at = 0; at < 200; at++) await store.delete('bucket', 'key');
    await cheaply(() => expect(headNull()).resolves.toMatchObject({ bytes }));
    await changeBucket(kv, 'bucket', (bucket) => ({ ...bucket, versioning: 'suspended' }));
    await cheaply(() => put(bytes + 1));
  }
  await cheaply(() => store.delete('bucket', 'key', { versionId: 'null' }));
  await cheaply(() => expect(headNull()).rejects.toMatchObject({ code: 'not_found' }));
});

test('the sizes and numbers of 10,000 parts take a few bytes', () => {
  const partBytes = [9 * MiB, ...Array<number>(9_998).fill(8 * MiB), 0];
  const partNumbers = partBytes.map((_, at) => (at < 7 ? at + 1 : at + 3));
  const encryption = { kind: 'sse-s3', wrappedKey: new Uint8Array(), partNumbers } as const;
  const ids = { stamp: 1, site: 0, modifiedAtMs: 1, isNull: false };
  const value = versionCodec.encode({ ...deleteMarker('key'), ...ids, partBytes, encryption });
  expect(value.byteLength).toBeLessThan(100);
  expect(versionCodec.decode(value)).toMatchObject({ partBytes, encryption: { partNumbers } });
});

test('a page of objects with the checksums of many parts ends early', async () => {
  const { kv, store } = await start();
  const keys = Array.from({ length: 70 }, (_, at) => `key-${at}`).sort();
  for (const key of keys) await putVersions(kv, 'bucket', [key], { partDigests: new Uint8Array(320_000) });
  const query = { prefix: '', delimiter: '', limit: 1000 };
  const first = await store.list('bucket', { ...query, after: '' });
  const second = await store.list('bucket', { ...query, after: first.next ?? '' });
  expect([...first.objects, ...second.objects].map(({ key }) => key)).toEqual(keys);
});

test('deleting a bucket leaves most of its uploads to garbage collection', async () => {
  const { kv, store, collector } = await start();
  const countUploads = async () => (await kv.range({ ...allUploads, limit: 100 })).entries.length;
  for (let at = 0; at < 50; at++) await store.createUpload('bucket', 'key', { headers });
  await store.deleteBucket('bucket');
  expect(await countUploads()).toBe(30);
  await collector.collect();
  expect(await countUploads()).toBe(0);
});

test('an idle round of lifecycle rules reads one record', async () => {
  const { store, context, costOf, time } = await start();
  for (let at = 0; at < 20; at++)
    await store.createBucket(`logs-${at}`, { lifecycle: lifecycleOf({ expireAfterDays: 1 }) });
  const passes = passesOf(context);
  await passes.round();
  time.nowMs += 60_000;
  await passes.round();
  expect(await costOf(() => passes.round())).toMatchObject({ entries: 1 });
});

test('many locks are checked less often, and still expire', async () => {
  const { kv, store, clock, costOf, time } = await start();
  for (let at = 0; at < 2_100; at++)
    await store.acquireLock({ bucket: 'bucket', name: `lock-${at}`, ttlMs: 1000 }, { accessKey: `key-${at % 3}` });
  const expiry = new LockExpiry(kv, clock);
  await expiry.round();
  expect(await costOf(() => expiry.round())).toMatchObject({ entries: 0 });
  time.nowMs += 1000;
  await expiry.round();
  expect(await store.listLocks('bucket', { prefix: '', after: '', limit: 1 })).toEqual([]);
});
