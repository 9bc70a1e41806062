/** Quotas together with multipart uploads and with metadata. */
import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { noHeaders as headers } from '../../../test/support/replicated-blocks.ts';
import { present } from '../../base/assert.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { changeBucket, findBucket } from '../catalog/buckets.ts';
import { quotaUsage, setQuota } from '../catalog/quotas.ts';
import { allFinishedUploads, allParts } from '../catalog/uploads.ts';
import { withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import type { UploadPath } from './store.ts';

const exceeded = { details: { reason: 'quota' } };
const everything = { prefix: '', delimiter: '', after: undefined, limit: 1000 };

/** A record without metadata counts this much if its key has one letter. The sizes below are multiples of it. */
const unit = 1026;
const dataOf = (units: number) => bodyOf(new Uint8Array(units * unit));

async function startBucket() {
  const { kv, store } = await startMemoryStorage({ volumes: 3, limits: { minPartBytes: 1 } });
  await store.createBucket('models');
  const record = async () => (await findBucket(kv, 'models')).record;
  return {
    kv,
    store,
    record,
    limit: (units: number | undefined) => setQuota(kv, 'models', units && units * unit, { clock: systemClock }),
    used: async () => ((await quotaUsage(kv, await record()))?.bytes ?? Number.NaN) / unit,
    begin: async (key: string) => ({ bucket: 'models', key, id: await store.createUpload('models', key, { headers }) }),
    putPart: (path: UploadPath, number: number, units: number) => store.putPart(path, number, dataOf(units)),
  };
}

test('unfinished uploads cannot exceed the quota together, and an abort frees quota', async () => {
  const { store, limit, used, begin, putPart } = await startBucket();
  await limit(100);
  const uploads = [await begin('a'), await begin('b')];
  const sent = await Promise.allSettled(uploads.flatMap((path) => [1, 2, 3, 4].map((at) => putPart(path, at, 30))));
  expect([sent.filter(({ status }) => status === 'fulfilled').length, await used()]).toEqual([3, 92]);
  await expect(store.put('models', 'c', { body: dataOf(9), headers })).rejects.toMatchObject(exceeded);
  for (const path of uploads) await store.abortUpload(path);
  expect(await used()).toBe(0);
});

test('a client that changes the settings of its bucket cannot keep a quota from being lowered', async () => {
  const { kv, store, record, limit } = await startBucket();
  await limit(100);
  const refusals: unknown[] = [];
  const contested = withCommit(kv, async (commit) => {
    if ((await record()).pausedUntilMs !== undefined)
      await store.changeBucket('models', { tags: { a: 'b' } }).catch((error) => refusals.push(error));
    return kv.commit(commit);
  });
  await setQuota(contested, 'models', 10, { clock: systemClock });
  expect((await record()).quotaBytes).toBe(10);
  expect(refusals).toMatchObject([{ code: 'busy' }]);
  await store.changeBucket('models', { tags: { a: 'b' } });
});

test('a part counts once if it is sent again or completed, and no longer if it is left out', async () => {
  const { store, limit, used, begin, putPart } = await startBucket();
  await limit(101);
  const path = await begin('a');
  await putPart(path, 1, 60);
  await putPart(path, 2, 40);
  const part = await putPart(path, 1, 60);
  expect(await used()).toBe(101);
  await store.completeUpload(path, { parts: [part] });
  expect(await used()).toBe(60);
});

test('copied parts count, and the object that an upload will replace frees no quota yet', async () => {
  const { store, limit, begin, putPart } = await startBucket();
  await limit(100);
  await store.put('models', 'a', { body: dataOf(60), headers });
  const path = await begin('a');
  await expect(store.copyPart({ bucket: 'models', key: 'a' }, { ...path, number: 1 })).rejects.toMatchObject(exceeded);
  await expect(putPart(path, 1, 60)).rejects.toMatchObject(exceeded);
});

test('a body of unknown size is refused as soon as it exceeds the quota', async () => {
  const { store, limit, begin } = await startBucket();
  await limit(50);
  let sentBytes = 0;
  async function* buffers() {
    for (sentBytes = 0; sentBytes < 1_000_000; sentBytes += 10_000)
      yield { bytes: new Uint8Array(10_000), release: () => undefined };
  }
  const body = () => ({ ...bodyOf(new Uint8Array()), buffers: buffers(), declaredBytes: undefined });
  await expect(store.put('models', 'a', { body: body(), headers })).rejects.toMatchObject(exceeded);
  expect(sentBytes).toBe(50_000);
  await expect(store.putPart(await begin('a'), 1, body())).rejects.toMatchObject(exceeded);
  expect(sentBytes).toBe(50_000);
});

test.each([1, 2, 3, 4, 5, 6])(
  'the count stays exact while parts, aborts, completions and quotas race (%d)',
  async (seed) => {
    const { store, limit, used, begin, putPart } = await startBucket();
    const random = seededRandom(seed);
    const below = (count: number) => (random.bytes(1)[0] as number) % count;
    if (seed % 2 === 0) await store.changeBucket('models', { versioning: 'enabled' });
    const uploads = [await begin('a'), await begin('a'), await begin('b')];
    const partsOf = async (path: UploadPath) => (await store.listParts(path, 0, { limit: 10 })).parts;
    const step = async (slot: number, choice: number) => {
      const path = uploads[slot] as UploadPath;
      if (choice < 12) return void (await putPart(path, 1 + below(3), 2 + below(50)));
      if (choice < 14) await store.abortUpload(path);
      else await store.completeUpload(path, { parts: (await partsOf(path)).slice(below(2)) });
      uploads[slot] = await begin(path.key);
    };
    const clients = Array.from({ length: 8 }, async (_, client) => {
      for (let round = 0; round < 40; round++) {
        if (client === 0 && round === 5) await limit(2000);
        await step(below(3), below(16)).catch(throwIfBug);
      }
    });
    await Promise.all(clients);
    const { versions } = await store.listVersions('models', everything);
    const open = (await store.listUploads('models', everything)).uploads;
    const parts = await Promise.all(open.map(({ key, id }) => partsOf({ bucket: 'models', key, id })));
    const stored = [...versions, ...parts.flat()].reduce((sum, { bytes }) => sum + bytes / unit, open.length);
    expect([await used(), stored > 0, stored <= 2000]).toEqual([stored, true, true]);
  },
);

const tags = { large: 'x'.repeat(10 * unit - 'large'.length - 4) };
const filled = { ...headers, metadata: tags };
type Bucket = Awaited<ReturnType<typeof startBucket>>;

/** Each entry has a write without data, and the units that it counts. */
const emptyWrites: Record<string, readonly [(bucket: Bucket, key: string) => Promise<unknown>, number]> = {
  objects: [({ store }, key) => store.put('models', key, { body: dataOf(0), headers }), 1],
  'objects with metadata and tags': [
    ({ store }, key) => store.put('models', key, { body: dataOf(0), headers: filled, tags }),
    21,
  ],
  'objects with a long header': [
    ({ store }, key) =>
      store.put('models', key, { body: dataOf(0), headers: { ...headers, contentType: 'x'.repeat(2 * unit) } }),
    3,
  ],
  uploads: [({ store }, key) => store.createUpload('models', key, { headers: filled }), 11],
  'uploads with a part': [async ({ begin, putPart }, key) => putPart(await begin(key), 1, 0), 2],
};

test.each(Object.keys(emptyWrites))('empty %s fill a quota, and a new count agrees', async (kind) => {
  const [write, units] = present(emptyWrites[kind], 'the write');
  const bucket = await startBucket();
  await bucket.limit(3 * units);
  for (const key of ['a', 'b', 'c']) await write(bucket, key);
  await expect(write(bucket, 'd')).rejects.toMatchObject(exceeded);
  await bucket.limit(undefined);
  await bucket.limit(100);
  expect(await bucket.used()).toBe(3 * units);
});

test('tags that are added later need space, but an ACL never does', async () => {
  const { store, limit, used } = await startBucket();
  await limit(12);
  for (const key of ['a', 'b']) await store.put('models', key, { body: dataOf(0), headers });
  await store.changeObject('models', 'a', { tags });
  await expect(store.changeObject('models', 'b', { tags })).rejects.toMatchObject(exceeded);
  await store.changeObject('models', 'b', { acl: 'private' });
  await store.changeObject('models', 'a', { tags: {} });
  expect(await used()).toBe(2);
});

test('neither tags nor uploads slip past the count while writes are paused', async () => {
  const { kv, store, begin } = await startBucket();
  await store.put('models', 'a', { body: dataOf(0), headers });
  await changeBucket(kv, 'models', (record) => ({ ...record, pausedUntilMs: systemClock.wallMs() + 60_000 }));
  await expect(store.changeObject('models', 'a', { tags })).rejects.toMatchObject({ code: 'busy' });
  await expect(begin('a')).rejects.toMatchObject({ code: 'busy' });
});

test('delete markers count, and a full bucket adds only those that hide an object', async () => {
  const { store, limit, used } = await startBucket();
  await store.changeBucket('models', { versioning: 'enabled' });
  await limit(3);
  await store.put('models', 'a', { body: dataOf(0), headers });
  const isMarked = [];
  for (const key of ['b', 'b', 'b', 'c', 'a', 'a']) isMarked.push((await store.delete('models', key)).isDeleteMarker);
  expect([isMarked, await used()]).toEqual([[true, true, false, false, true, false], 4]);
  for (const { key, versionId } of (await store.listVersions('models', everything)).versions)
    await store.delete('models', key, { versionId });
  expect(await used()).toBe(0);
});

test('the result of a completed upload lasts only as long as the record that pays for it', async () => {
  const { kv, store, limit, begin, putPart } = await startBucket();
  await limit(100);
  const results = async () => (await kv.range({ ...allFinishedUploads, limit: 10 })).entries.length;
  for (const key of ['a', 'a', 'a', 'b']) {
    const path = await begin(key);
    const completion = { parts: [await putPart(path, 1, 0)] };
    expect(await store.completeUpload(path, completion)).toEqual(await store.completeUpload(path, completion));
  }
  expect(await results()).toBe(2);
  await store.delete('models', 'a');
  await store.changeObject('models', 'b', { tags: {} });
  expect(await results()).toBe(0);
});

test.each(['abort', 'completion'])('a client that cancels its %s leaves no uncounted parts', async (ending) => {
  const client = new AbortController();
  const inner = new MemoryKv({ random: seededRandom(1) });
  const kv = withCommit(inner, async (commit) => {
    const result = await inner.commit(commit);
    if (commit.delete?.length) client.abort(new CopysetError('request.aborted', 'the client has gone'));
    return result;
  });
  const { store } = await startMemoryStorage({ volumes: 3, kv });
  await store.createBucket('models');
  const path = { bucket: 'models', key: 'a', id: await store.createUpload('models', 'a', { headers }) };
  const parts = [await store.putPart(path, 1, dataOf(0))];
  await store.putPart(path, 2, dataOf(0));
  expect(client.signal.aborted).toBe(false);
  const { signal } = client;
  await Promise.allSettled([
    ending === 'abort' ? store.abortUpload(path, { signal }) : store.completeUpload(path, { parts }, { signal }),
  ]);
  expect([signal.aborted, (await kv.range({ ...allParts, limit: 10 })).entries]).toEqual([true, []]);
});
