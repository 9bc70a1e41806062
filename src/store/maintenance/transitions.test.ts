import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { lifecycleOf, passesOf } from '../../../test/support/lifecycle.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { systemClock } from '../../base/clock.ts';
import { KiB } from '../../base/units.ts';
import { placeBucket } from '../catalog/buckets.ts';
import type { LifecycleRule } from '../catalog/records/lifecycle.ts';
import { allMoves, moveCodec, readFirstMoves } from '../catalog/records/move.ts';
import { allVersions, versionCodec } from '../catalog/records/version.ts';
import { collectRecords } from '../catalog/stored.ts';
import { allUploads, uploadCodec } from '../catalog/uploads.ts';
import type { Kv } from '../kv/kv.ts';
import { type MoveProgress, moveObjects } from '../object/move-objects.ts';
import { placedAs } from '../object/uploads.ts';

const headers = { metadata: {} };
const bucket = 'runs';
const large = 128 * KiB;
const [ordinary, cold] = [3, 2];

/** The clock begins on 15 January 2030 at 10:30 UTC. */
async function start(...rules: readonly Partial<LifecycleRule>[]) {
  const time = { nowMs: Date.parse('2030-01-15T10:30Z') };
  const storage = await startMemoryStorage({ volumes: 4, clock: { ...systemClock, wallMs: () => time.nowMs } });
  const { store, context, kv } = storage;
  const place = (placement: Parameters<typeof placeBucket>[2]['placement']) =>
    placeBucket(kv, bucket, { placement, stamp: context.stamps.next().stamp });
  const move = async (more: Partial<MoveProgress> = {}, through: Kv = kv) => {
    const progress = { expect: () => undefined, onObject: async () => undefined, onFull: () => undefined, ...more };
    for (const first of await readFirstMoves(kv, {})) await moveObjects({ ...context, kv: through }, first, progress);
  };
  await store.createBucket(bucket, { set: { copies: ordinary } });
  await place({ cold: { classId: cold, copies: cold } });
  await move();
  await store.changeBucket(bucket, { versioning: 'enabled', lifecycle: lifecycleOf(...rules) });
  return {
    ...storage,
    place,
    move,
    put: (key: string, bytes = large, isCold = false) =>
      store.put(bucket, key, { headers, isCold, body: bodyOf(Buffer.alloc(bytes, key)) }),
    passAt: (date: string) => {
      time.nowMs = Date.parse(`2030-${date}Z`);
      return passesOf(context).round();
    },
    /** The class of each version, by key and then from the newest to the oldest. */
    classes: async () => (await collectRecords(kv, versionCodec, allVersions)).map(({ classId }) => classId),
    queued: async () => (await collectRecords(kv, moveCodec, allMoves)).length,
  };
}

test('an object becomes cold at the first midnight after the days, and shows that once it has moved', async () => {
  const runs = await start({ coldAfterDays: 3 });
  const written = await runs.put('key');
  await runs.passAt('01-18T23:59');
  expect(await runs.queued()).toBe(0);
  await runs.passAt('01-19T00:00');
  expect([await runs.queued(), (await runs.store.head(bucket, 'key')).isCold]).toEqual([1, false]);
  await runs.move();
  expect([await runs.queued(), await runs.classes()]).toEqual([0, [cold]]);
  expect(await runs.store.head(bucket, 'key')).toEqual({ ...written, isCold: true });
});

test('small objects stay, unless the rule filters by size', async () => {
  const runs = await start({ coldAfterDays: 0 }, { prefix: 'b', largerThanBytes: 10, coldAfterDays: 0 });
  for (const key of ['a', 'b']) await runs.put(key, large - 1);
  await runs.passAt('01-15T10:31');
  await runs.move();
  expect(await runs.classes()).toEqual([ordinary, cold]);
});

test('one pass moves all old versions but the newest few', async () => {
  const runs = await start({ noncurrentColdDays: 1, hotNoncurrentVersions: 1 });
  for (let at = 0; at < 6; at++) await runs.put('key', large + at);
  await runs.passAt('01-17T00:00');
  await runs.move();
  expect(await runs.classes()).toEqual([ordinary, ordinary, cold, cold, cold, cold]);
});

test('a version that is due for deletion does not move, unless a lock keeps it', async () => {
  const runs = await start({ noncurrentColdDays: 1, noncurrentDays: 1 });
  await runs.store.changeBucket(bucket, { objectLock: {} });
  for (const key of ['free', 'held']) {
    await runs.put(key);
    if (key === 'held') await runs.store.changeObject(bucket, key, { lock: { hasLegalHold: true } });
    await runs.put(key);
  }
  await runs.passAt('01-17T00:00');
  await runs.move();
  expect(await runs.classes()).toEqual([ordinary, ordinary, cold]);
});

test('deleting a version ends its queued move', async () => {
  const runs = await start({ coldAfterDays: 0 });
  const { versionId } = await runs.put('key');
  await runs.passAt('01-15T10:31');
  expect(await runs.queued()).toBe(1);
  await runs.store.delete(bucket, 'key', { versionId });
  expect(await runs.queued()).toBe(0);
});

test('a transition does not scan the bucket', async () => {
  const runs = await start({ prefix: 'old', coldAfterDays: 0 });
  await runs.put('old');
  for (let at = 0; at < 50; at++) await runs.put(`new ${at}`, 1);
  await runs.passAt('01-15T10:31');
  let scanned = 0;
  const range: Kv['range'] = async (query, call) => {
    const page = await runs.kv.range(query, call);
    scanned += page.entries.length;
    return page;
  };
  await runs.move({}, { ...runs.kv, range });
  expect([(await runs.classes()).at(-1), scanned < 10]).toEqual([cold, true]);
});

test('a conversion leaves cold objects alone, and goes on while only the cold placement has to wait', async () => {
  const runs = await start({ prefix: 'b', coldAfterDays: 0 });
  await runs.put('a', large, true);
  for (const key of ['b', 'c']) await runs.put(key);
  await runs.passAt('01-15T10:31');
  await runs.place({ classId: 4, copies: 4, writeQuorum: 3 });
  await runs.move({ mustWait: async (classId) => classId === cold });
  expect(await runs.classes()).toEqual([cold, ordinary, 4]);
  await runs.move();
  expect([await runs.classes(), await runs.queued()]).toEqual([[cold, cold, 4], 0]);
});

test('a cold upload that a standby has begun in the ordinary placement keeps the quorum of that', async () => {
  const runs = await start({ expireAfterDays: 100 });
  const record = await runs.place({ cold: { classId: 1, copies: 1 } });
  await runs.store.createUpload(bucket, 'key', { headers, isCold: true });
  const [upload] = await collectRecords(runs.kv, uploadCodec, allUploads);
  const quorumIn = (classId: number) => upload && placedAs(record, { ...upload, classId }).writeQuorum;
  expect([quorumIn(1), quorumIn(ordinary)]).toEqual([1, 2]);
});

test('without the cold placement, its objects and its open uploads return to the ordinary one', async () => {
  const runs = await start({ expireAfterDays: 100 });
  await runs.put('a', large, true);
  const upload = { bucket, key: 'b', id: await runs.store.createUpload(bucket, 'b', { headers, isCold: true }) };
  await runs.place({ cold: undefined });
  await runs.move();
  const { etag } = await runs.store.putPart(upload, 1, bodyOf(Buffer.alloc(large)));
  await runs.store.completeUpload(upload, { parts: [{ number: 1, etag }] });
  expect(await runs.classes()).toEqual([ordinary, cold]);
  await runs.move();
  expect(await runs.classes()).toEqual([ordinary, ordinary]);
});
