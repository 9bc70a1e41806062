import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { putVersions } from '../../../../test/support/many-records.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { chargingKeys } from '../../../api/s3/charge-keys.ts';
import { createObjectStore } from '../object-store.ts';

const requester = { team: 'user:a', key: 'a', address: '', limits: { requests: 1, writeBytes: 1000 } };

async function start() {
  const time = new SimTime();
  const limits = { requestDeadlineMs: 2000 };
  const { kv, context } = await startMemoryStorage({ volumes: 3, clock: time.clock(), limits });
  const store = createObjectStore(context);
  const run = <T>(work: Promise<T>) => time.run(work, 60_000, 'the call');
  await store.createBucket('bucket');
  const put = (key: string, bytes: number) =>
    run(store.put('bucket', key, { headers: { metadata: {} }, body: bodyOf(new Uint8Array(bytes)) }));
  return { kv, time, store, limitCalls: context.teamLimiter.calls, run, put };
}

test('a copy pays only if it rewrites data, and that wait does not count toward its deadline', async () => {
  const { time, store, run, put } = await start();
  const from = { bucket: 'bucket', key: 'from' };
  const to = { bucket: 'bucket', key: 'to' };
  await put(from.key, 11_000);
  await run(store.copy(from, to, { requester }));
  expect(time.nowMs).toBe(0);
  await run(store.copy(from, to, { requester, encryption: { kind: 'sse-s3' } }));
  expect(time.nowMs / 1000).toBeCloseTo(10, 0);
});

test('the pages that one request lists add up to further requests', async () => {
  const { store, limitCalls, run, put } = await start();
  for (let index = 0; index < 30; index++) await put(`key-${index}`, 0);
  const own = chargingKeys(store, limitCalls, requester);
  for (let page = 0; page < 10; page++) await own.list('bucket', { prefix: '', delimiter: '', after: '', limit: 100 });
  expect((await run(limitCalls.payForRequest(requester))) / 1000).toBeCloseTo(2, 0);
});

test('listed buckets, locks and parts count like keys', async () => {
  const { store, limitCalls, run } = await start();
  const id = await store.createUpload('bucket', 'key', { headers: { metadata: {} } });
  const upload = { bucket: 'bucket', key: 'key', id };
  await run(store.putPart(upload, 1, bodyOf(new Uint8Array(1))));
  await run(store.acquireLock({ bucket: 'bucket', name: 'lock', ttlMs: 1000 }, { accessKey: 'a' }));
  const own = chargingKeys(store, limitCalls, requester);
  for (let page = 0; page < 100; page++) {
    await own.listBuckets();
    await own.listLocks('bucket', { prefix: '', after: '', limit: 1 });
    await own.listParts(upload, 0, { limit: 1 });
  }
  expect((await run(limitCalls.payForRequest(requester))) / 1000).toBeCloseTo(2, 0);
});

test('four delete markers that a listing passes over count like a key', async () => {
  const { kv, store, limitCalls, run } = await start();
  const markers = Array.from({ length: 1200 }, (_, at) => `-key-${at}`);
  await putVersions(kv, 'bucket', markers);
  await chargingKeys(store, limitCalls, requester).list('bucket', { prefix: '', delimiter: '', after: '', limit: 100 });
  expect((await run(limitCalls.payForRequest(requester))) / 1000).toBeCloseTo(2, 0);
});

test('a listing that is interrupted costs a full page', async () => {
  const { store, limitCalls, run } = await start();
  const query = { prefix: '', delimiter: '', after: '', limit: 1 };
  const listing = chargingKeys(store, limitCalls, requester).list('bucket', query, { signal: AbortSignal.abort() });
  await expect(listing).rejects.toMatchObject({ code: 'request.aborted' });
  expect((await run(limitCalls.payForRequest(requester))) / 1000).toBeCloseTo(9, 0);
});
