import { expect, test } from 'vitest';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { BucketView } from '../../../store/catalog/bucket-view.ts';
import { addBucket } from '../../../store/catalog/buckets.ts';
import { versionCodec, versionKey } from '../../../store/catalog/records/version.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';
import { ConflictCounter } from './conflicts.ts';

test('a large bucket is counted in steps with pauses between them', async () => {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const id = '00000000000000aa' as BucketId;
  const writers = ['a', 'b'].map((site) => ({ site, ticket: id }));
  const sites = { home: 'a', replicas: ['b'], epoch: 0, changeCount: 0, writers, self: 'a', selfNumber: 1 };
  const rule = { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false };
  await addBucket(kv, { id, name: 'models', createdAtMs: 0, ...rule, sites });
  const content = { isNull: true, isDeleteMarker: false, modifiedAtMs: 0, bytes: 0, classId: 1, blocks: [] };
  const versions = Array.from({ length: 30 }, (_, at) => {
    const name = { key: `key-${at >> 1}`, stamp: at, site: 1 + (at % 2) };
    const record = { ...name, ...content, etag: `e${at}`, homeEpoch: 0, metadata: {} };
    return { key: versionKey(id, name), value: versionCodec.encode(record) };
  });
  await kv.commit({ put: versions });
  // Each version seems to take 50 ms, so a step reads 20 of them.
  let nowMs = 0;
  const counter = new ConflictCounter(
    { kv, buckets: new BucketView(kv, systemClock) },
    {
      ...systemClock,
      timer: () => () => undefined,
      monotonicMs: () => (nowMs += 50),
    },
  );
  const countLater = () => {
    nowMs += 60_000;
    return counter.current();
  };
  const [first] = await counter.current();
  expect(first).toMatchObject({ bucket: 'models', isAll: false });
  expect(first?.count).toBeGreaterThan(0);
  expect(await counter.current()).toEqual([first]);
  expect(await countLater()).toEqual([{ bucket: 'models', count: 15, isAll: true }]);
  await kv.commit({ delete: versions.slice(0, 2).map(({ key }) => key) });
  expect(await countLater()).toMatchObject([{ count: 15, isAll: true }]);
  expect(await countLater()).toMatchObject([{ count: 14, isAll: true }]);
});
