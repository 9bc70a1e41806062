/** Fills forks in tiny pages, and lets writers and the real collector run before each call of the catalog. */
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { Jobs } from '../../../src/base/jobs/jobs.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { Filling } from '../../../src/features/forks/filling.ts';
import { removeWhole } from '../../../src/features/forks/remove.ts';
import { newFork } from '../../../src/features/forks/source.ts';
import { addBucket, changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { forkCursorName } from '../../../src/store/catalog/forks.ts';
import { makeCold } from '../../../src/store/catalog/lifecycle/transition.ts';
import { openCursor, removeCursor, trimChanges } from '../../../src/store/catalog/positions.ts';
import { setQuota } from '../../../src/store/catalog/quotas.ts';
import type { Fork } from '../../../src/store/catalog/records/bucket.ts';
import { readConversions } from '../../../src/store/catalog/records/move.ts';
import { versionCodec, versionsIn } from '../../../src/store/catalog/records/version.ts';
import { scanRecords } from '../../../src/store/catalog/stored.ts';
import { defaultJournalLimits } from '../../../src/store/kv/journal/options.ts';
import { type Kv, withCommit } from '../../../src/store/kv/kv.ts';
import { isAcceptedWhenFull } from '../../../src/store/kv/limits.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { CatalogShares } from '../../../src/store/object/limits/catalog-shares.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { type MemoryStorage, type MemoryStorageOptions, startMemoryStorage } from '../../support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../support/replicated-blocks.ts';
import { seedsToRun } from '../../support/seeds.ts';

const everything = { prefix: '', delimiter: '', limit: 1000 };
const keys = ['other/a', ...Array.from({ length: 9 }, (_, at) => `train/${at}`), 'training'];

async function contentOf({ store }: MemoryStorage, bucket: string, prefix = '') {
  const { objects } = await store.list(bucket, { ...everything, prefix, after: '' });
  const read = async ({ key }: { key: string }) => `${key} ${String(await readAll(await store.get(bucket, key)))}`;
  return (await Promise.all(objects.map(read))).join();
}

async function collect({ collector }: MemoryStorage) {
  for (let pass = 0; pass < 3; pass++) await collector.collect({ isSpaceNeeded: () => true });
}

async function start(seed: number, options: Pick<MemoryStorageOptions, 'kv'> = {}) {
  let nowMs = systemClock.wallMs();
  // The collector spares the blocks of the current millisecond.
  const storage = await startMemoryStorage({
    ...options,
    volumes: 3,
    seed,
    clock: { ...systemClock, wallMs: () => ++nowMs },
  });
  await storage.store.createBucket('data');
  let count = 0;
  const write = (key: string) =>
    storage.store.put('data', key, { headers: noHeaders, body: bodyOf(Buffer.from(`content ${count++}`)) });
  return { storage, write };
}

async function fork(
  storage: MemoryStorage,
  before: (forkCursor: string) => Promise<void>,
  catalogShares?: CatalogShares,
) {
  const { context } = storage;
  const { record: source } = await findBucket(context.kv, 'data');
  const record = newFork(context, source, { bucket: 'data', prefix: 'train/', name: 'fork', isReadOnly: true });
  const cursor = forkCursorName(record.fork);
  const from = (await context.kv.status()).revision;
  await openCursor(context.kv, cursor, { from });
  await addBucket(context.kv, record);
  // Each call takes long, so that the job replays between its pages and moves its cursor.
  let nowMs = 0;
  const clock = { ...context.clock, monotonicMs: () => nowMs };
  const interrupted = <T>(call: () => Promise<T>) => {
    nowMs += 500;
    return before(cursor).then(call);
  };
  const kv: Kv = {
    ...withCommit(context.kv, (commit) => interrupted(() => context.kv.commit(commit))),
    range: (query) => interrupted(() => context.kv.range({ ...query, limit: 4 })),
    changes: (after, limit) => interrupted(() => context.kv.changes(after, Math.min(limit, 200))),
  };
  const task = {
    source,
    fork: { ...(await findBucket(context.kv, 'fork')), record },
    from,
    rights: undefined,
    catalogShares,
  };
  const jobs = new Jobs(context.clock);
  const run = jobs.start({ kind: 'fork', unit: 'records' }, async (job) => {
    await new Filling({ ...context, kv, clock }, task, job).run();
  });
  await jobs.finished(run);
}

test.each(seedsToRun(1, 12))('a fork is its source at one moment, and keeps its blocks (seed %i)', async (seed) => {
  const { storage, write } = await start(seed);
  const { store } = storage;
  const random = seededRandom(seed);
  const versions = async () => (await store.listVersions('data', { ...everything, after: undefined })).versions;
  if (seed % 2 === 0) await store.changeBucket('data', { versioning: 'enabled' });
  for (const key of [...keys, ...keys]) await write(key);
  const moments = [await contentOf(storage, 'data', 'train/')];
  const change = async () => {
    const key = keys[random.integer(keys.length)] as string;
    const kind = random.integer(5);
    const newest = (await versions()).find((version) => version.key === key);
    if (kind < 3 || key === 'train/0') await write(key);
    else await store.delete('data', key, kind === 3 ? {} : { versionId: newest?.versionId });
    moments.push(await contentOf(storage, 'data', 'train/'));
  };
  await fork(storage, async () => {
    await expect(contentOf(storage, 'fork')).rejects.toThrow('being filled');
    await expect(store.head('fork', 'train/0')).rejects.toThrow('being filled');
    for (let left = 1 + random.integer(6); left > 0; left--) await change();
    if (random.integer(2) === 0) await collect(storage);
  });

  for (const { key, versionId } of await versions()) await store.delete('data', key, { versionId });
  await collect(storage);
  const forked = await contentOf(storage, 'fork');
  expect(moments.slice(1)).toContain(forked);
  const kept = (await store.listVersions('fork', { ...everything, after: undefined })).versions;
  expect(kept.map(({ versionId }) => versionId)).toEqual(forked.split(',').map(() => 'null'));
  expect(await listBlocks(storage)).toHaveLength(kept.length);
});

test('a slow job moves its cursor, so that the log can be trimmed, and still keeps its blocks', async () => {
  const { storage, write } = await start(1);
  for (const key of keys) await write(key);
  const { revision: began } = await storage.kv.status();
  const moments: string[] = [];
  await fork(storage, async () => {
    await write(`train/${moments.length % 9}`);
    moments.push(await contentOf(storage, 'data', 'train/'));
    await trimChanges(storage.kv, 0);
    await collect(storage);
  });
  expect((await storage.kv.status()).trimmedTo).toBeGreaterThan(began);
  await collect(storage);
  expect(moments).toContain(await contentOf(storage, 'fork'));
});

test.each([false, true])('a fork moves only the cold objects that were still waiting (%s)', async (isWaiting) => {
  const { storage, write } = await start(1);
  const { kv, stamps } = storage.context;
  await changeBucket(kv, 'data', (bucket) => ({ ...bucket, cold: { classId: 2, copies: 2 } }));
  await write('train/0');
  const bucket = await findBucket(kv, 'data');
  if (isWaiting)
    for await (const version of scanRecords(kv, versionCodec, versionsIn(bucket.record.id)))
      await makeCold(kv, version, { bucket, stamps });
  await storage.store.put('data', 'train/1', { headers: noHeaders, body: bodyOf(Buffer.from('cold')), isCold: true });
  await fork(storage, async () => undefined);
  const { record } = await findBucket(kv, 'fork');
  expect(record.formerClasses).toBeUndefined();
  expect((await readConversions(kv, {})).has(record.id)).toBe(isWaiting);
});

test('a job whose cursor was removed commits nothing more', async () => {
  const { storage, write } = await start(1);
  for (const key of keys) await write(key);
  await expect(fork(storage, (cursor) => removeCursor(storage.kv, cursor))).rejects.toThrow('was changed or removed');
  await expect(contentOf(storage, 'fork')).rejects.toThrow('being filled');
});

test('a job fails if the change log was trimmed beyond its cursor', async () => {
  const { storage, write } = await start(1);
  for (const key of keys) await write(key);
  const trim = async () => storage.kv.trim((await storage.kv.status()).revision - 2);
  await expect(fork(storage, () => write('train/0').then(trim))).rejects.toThrow('has dropped changes');
});

test.each([undefined, 100_000])('a full catalog allows the removal of a read-only fork (quota %s)', async (quota) => {
  const database = new MemoryKv({ random: seededRandom(1) });
  let isFull = false;
  const kv = withCommit(database, async (commit, options) => {
    if (isFull && !isAcceptedWhenFull(commit, defaultJournalLimits.fullPutBytes))
      throw new CopysetError('disk.full', 'only deletes are accepted');
    return await database.commit(commit, options);
  });
  const { storage, write } = await start(1, { kv });
  const { context, store } = storage;
  for (const key of keys) await write(key);
  await fork(storage, async () => undefined);
  await setQuota(context.kv, 'fork', quota, { clock: context.clock });
  isFull = true;
  const { record } = await findBucket(context.kv, 'fork');
  await removeWhole({ context, store, jobs: new Jobs(context.clock) }, record as Fork, {});
  expect((await store.listBuckets()).map(({ name }) => name)).toEqual(['data']);
});

test('a job leaves the last space of etcd to the clients', async () => {
  const { storage, write } = await start(1);
  for (const key of keys) await write(key);
  let calls = 0;
  const shares = new CatalogShares(() => (calls > 6 ? 1_000_000 : undefined), systemClock);
  await expect(fork(storage, async () => void calls++, shares)).rejects.toThrow('etcd is nearly full');
});
