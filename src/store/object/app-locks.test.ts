import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import { runForTeam } from '../../base/teams/current-team.ts';
import { newId, type StoreId } from '../../contracts/storage/ids.ts';
import { countLocks } from '../catalog/app-locks.ts';
import { changeBucket, findBucket } from '../catalog/buckets.ts';
import { missingMark } from '../catalog/history.ts';
import { appLockKey } from '../catalog/records/app-lock.ts';
import { storeCodec, storeKey } from '../catalog/records/store-entry.ts';
import { type Kv, withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import type { Fence } from './app-lock-contract.ts';
import { LockExpiry } from './app-locks.ts';

const ann = { accessKey: 'ann' };
const job = { bucket: 'bucket', name: 'job', ttlMs: 5_000 };

/** A store whose clocks only the test moves. `beforeCommit` runs once, between a decision and its commit. */
async function start({ seed = 1, wallMs = 1_800_000_000_000, maxLocksPerKey = 1000 } = {}) {
  const time = { wallMs, monotonicMs: 0 };
  const clock = { ...systemClock, wallMs: () => time.wallMs, monotonicMs: () => time.monotonicMs };
  const beforeCommit: (() => Promise<unknown>)[] = [];
  const database = new MemoryKv({ random: seededRandom(seed) });
  const kv: Kv = withCommit(database, async (commit, options) => {
    await beforeCommit.pop()?.();
    return database.commit(commit, options);
  });
  const entry = { id: newId<StoreId>(seededRandom(seed)), createdAtMs: 0, hashAlgorithm: 0x1e, copies: 3 };
  await kv.commit({ put: [{ key: storeKey, value: storeCodec.encode(entry) }] });
  const { store } = await startMemoryStorage({ volumes: 3, clock, kv, limits: { maxLocksPerKey } });
  await store.createBucket('bucket');
  const expiry = new LockExpiry(kv, clock);
  const pass = async (ms: number) => {
    await expiry.round();
    time.monotonicMs += ms;
    await expiry.round();
  };
  const put = (fence: Fence) =>
    store.put(
      'bucket',
      'key',
      { headers: { metadata: {} }, body: bodyOf(new Uint8Array(0)) },
      { condition: { fence } },
    );
  return { time, kv, store, beforeCommit, pass, put };
}

test('a lock expires after its TTL without a renewal, whatever the wall clock does', async () => {
  const { time, kv, store, pass, put } = await start();
  const lock = { ...job, ...(await store.acquireLock(job, ann)) };
  time.wallMs += 3_600_000;
  await pass(4_999);
  await store.renewLock(lock);
  await pass(4_999);
  await put(lock);
  time.wallMs -= 7_200_000;
  await pass(1);
  await expect(put(lock)).rejects.toMatchObject({ code: 'precondition_failed' });
  expect(await countLocks(kv, {})).toBe(0);
  expect((await store.acquireLock(job, ann)).token).toBeGreaterThan(lock.token);
});

test('a renewal that races with the expiry keeps the lock', async () => {
  const { store, beforeCommit, pass, put } = await start();
  const lock = { ...job, ...(await store.acquireLock(job, ann)) };
  beforeCommit.push(() => store.renewLock(lock));
  await pass(5_000);
  expect(beforeCommit).toEqual([]);
  await put(lock);
});

test.each(['put', 'delete', 'delete of a version'])('the commit of a %s checks the token', async (kind) => {
  const { store, beforeCommit, put } = await start();
  await store.changeBucket('bucket', { versioning: 'enabled' });
  const lock = { ...job, ...(await store.acquireLock(job, ann)) };
  beforeCommit.push(() => store.renewLock(lock));
  const { versionId } = await put(lock);
  beforeCommit.push(() => store.releaseLock(lock));
  const options = { condition: { fence: lock }, versionId: kind === 'delete' ? undefined : versionId };
  const writing = kind === 'put' ? put(lock) : store.delete('bucket', 'key', options);
  await expect(writing).rejects.toMatchObject({ code: 'precondition_failed' });
  expect((await store.head('bucket', 'key')).versionId).toBe(versionId);
});

test('a key that reaches its limit does not affect others, and many locks expire at once', async () => {
  const { kv, store, pass } = await start({ maxLocksPerKey: 300 });
  const { id } = (await findBucket(kv, 'bucket')).record;
  const burst = Array.from({ length: 310 }, (_, at) => store.acquireLock({ ...job, name: `job-${at}` }, ann));
  const refusals = (await Promise.allSettled(burst)).filter((each) => each.status === 'rejected');
  expect(refusals.map(({ reason }) => reason.code)).toEqual(Array(10).fill('request.too_large'));
  await store.acquireLock(job, { accessKey: 'bob' });
  await pass(5_000);
  expect([await countLocks(kv, {}), await kv.get(appLockKey(id, 'job'))]).toEqual([0, undefined]);
});

test('a bucket is not deleted while one of its locks is held, even if the grant races with the deletion', async () => {
  const { store, beforeCommit, pass } = await start();
  await store.releaseLock({ ...job, ...(await store.acquireLock(job, ann)) });
  beforeCommit.push(() => store.acquireLock(job, ann));
  await expect(store.deleteBucket('bucket')).rejects.toThrow('holds a lock');
  await pass(5_000);
  await store.deleteBucket('bucket');
});

test('further keys do not give a team ever more locks', async () => {
  const { store } = await start({ maxLocksPerKey: 1 });
  const acquire = (team: string, name: string) =>
    runForTeam(team, () => store.acquireLock({ ...job, name }, { accessKey: name }));
  for (const name of ['a', 'b', 'c', 'd']) await acquire('busy', name);
  await expect(acquire('busy', 'e')).rejects.toMatchObject({ code: 'request.too_large' });
  await acquire('quiet', 'f');
});

test('a team gets no larger share of the grants by using many keys', async () => {
  const { store } = await start();
  const acquire = (team: string, name: string) =>
    runForTeam(team, () => store.acquireLock({ ...job, name }, { accessKey: name }));
  const burst = Promise.all(Array.from({ length: 20 }, (_, at) => acquire('user:a', `child-${at}`)));
  const { token } = await acquire('user:b', 'other');
  expect((await burst).filter((lock) => lock.token < token).length).toBeLessThan(5);
});

test('no lock is granted by an old catalog', async () => {
  const { kv, store, put } = await start();
  const lock = await store.acquireLock(job, ann);
  await kv.commit({ put: [missingMark({ writer: '00'.repeat(8), count: 1, atMs: 0 })] });
  for (const call of [() => store.acquireLock(job, ann), () => put(lock)])
    await expect(call()).rejects.toMatchObject({ code: 'read_only' });
});

test('each new home waits for the old locks and grants higher tokens, with clocks 30 minutes apart', async () => {
  const step = fc.record({ to: fc.nat(2), isForced: fc.boolean(), minutesAhead: fc.nat(30) });
  const property = fc.property(fc.array(step, { minLength: 1, maxLength: 8 }), async (steps) => {
    const sites = await Promise.all([1, 2, 3].map((seed) => start({ seed })));
    let [home, epoch] = [sites[0] as (typeof sites)[number], 0];
    let last = await home.store.acquireLock(job, ann);
    for (const { to, isForced, minutesAhead } of steps) {
      const next = sites[to] as typeof home;
      if (next === home && !isForced) continue;
      // Replication copies the term with the other settings of the bucket.
      const { lockTerm } = (await findBucket(home.kv, 'bucket')).record;
      home = next;
      epoch = epoch + Number(isForced);
      const roles = { self: 'own', home: 'own', selfNumber: to, replicas: ['other'], epoch, changeCount: 0 };
      await changeBucket(home.kv, 'bucket', (bucket) => ({ ...bucket, lockTerm, sites: roles }));
      home.time.wallMs = 1_800_000_000_000 + minutesAhead * 60_000;
      await expect(home.put(last)).rejects.toMatchObject({ code: 'precondition_failed' });
      await expect(home.store.acquireLock({ ...job, name: 'other' }, ann)).rejects.toThrow('has a new home');
      await home.pass(4_999);
      await expect(home.store.acquireLock(job, ann)).rejects.toMatchObject({ code: 'conflict' });
      await home.pass(1);
      const granted = await home.store.acquireLock(job, ann);
      expect(granted.token).toBeGreaterThan(last.token);
      last = granted;
    }
  });
  await fc.assert(property, { numRuns: 10 });
});
