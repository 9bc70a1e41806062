/** Quotas together with multipart uploads. */
import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { noHeaders as headers } from '../../../test/support/replicated-blocks.ts';
import { systemClock } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { findBucket } from '../catalog/buckets.ts';
import { quotaUsage, setQuota } from '../catalog/quotas.ts';
import { withCommit } from '../kv/kv.ts';
import type { UploadPath } from './store.ts';

const exceeded = { details: { reason: 'quota' } };
const everything = { prefix: '', delimiter: '', after: undefined, limit: 1000 };

async function startBucket() {
  const { kv, store } = await startMemoryStorage({ volumes: 3, limits: { minPartBytes: 1 } });
  await store.createBucket('models');
  const record = async () => (await findBucket(kv, 'models')).record;
  return {
    kv,
    store,
    record,
    limit: (bytes: number | undefined) => setQuota(kv, 'models', bytes, { clock: systemClock }),
    used: async () => (await quotaUsage(kv, await record()))?.bytes,
    begin: async (key: string) => ({ bucket: 'models', key, id: await store.createUpload('models', key, { headers }) }),
    putPart: (path: UploadPath, number: number, bytes: number) =>
      store.putPart(path, number, bodyOf(new Uint8Array(bytes))),
  };
}

test('unfinished uploads cannot exceed the quota together, and an abort makes room', async () => {
  const { store, limit, used, begin, putPart } = await startBucket();
  await limit(100);
  const uploads = [await begin('a'), await begin('b')];
  const sent = await Promise.allSettled(uploads.flatMap((path) => [1, 2, 3, 4].map((at) => putPart(path, at, 30))));
  expect([sent.filter(({ status }) => status === 'fulfilled').length, await used()]).toEqual([3, 90]);
  await expect(store.put('models', 'c', { body: bodyOf(new Uint8Array(11)), headers })).rejects.toMatchObject(exceeded);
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
  await limit(100);
  const path = await begin('a');
  await putPart(path, 1, 60);
  await putPart(path, 2, 40);
  const part = await putPart(path, 1, 60);
  expect(await used()).toBe(100);
  await store.completeUpload(path, { parts: [part] });
  expect(await used()).toBe(60);
});

test('copied parts count, and the object that an upload will replace makes no room yet', async () => {
  const { store, limit, begin, putPart } = await startBucket();
  await limit(100);
  await store.put('models', 'a', { body: bodyOf(new Uint8Array(60)), headers });
  const path = await begin('a');
  await expect(store.copyPart({ bucket: 'models', key: 'a' }, { ...path, number: 1 })).rejects.toMatchObject(exceeded);
  await expect(putPart(path, 1, 60)).rejects.toMatchObject(exceeded);
});

test('a body of unknown size is refused as soon as it exceeds the quota', async () => {
  const { store, limit, begin } = await startBucket();
  await limit(50_000);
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
      if (choice < 12) return void (await putPart(path, 1 + below(3), 1 + below(50)));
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
    const stored = [...versions, ...parts.flat()].reduce((sum, { bytes }) => sum + bytes, 0);
    expect([await used(), stored > 0, stored <= 2000]).toEqual([stored, true, true]);
  },
);
