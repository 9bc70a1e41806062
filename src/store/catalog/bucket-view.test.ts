import { expect, test } from 'vitest';
import { countingReads } from '../../../test/support/read-counter.ts';
import { seededRandom } from '../../base/random.ts';
import { type BucketId, newId } from '../../contracts/storage/ids.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { BucketView, recordingBucketChanges } from './bucket-view.ts';
import { addBucket, changeBucket, listBuckets, removeBucket } from './buckets.ts';
import type { BucketRecord } from './records/bucket.ts';
import { bucketChangesKey } from './records/bucket-changes.ts';

/** The view and the writer share only the database, like two nodes. */
async function start(buckets: number) {
  const random = seededRandom(1);
  const database = new MemoryKv({ random });
  const { kv, costOf } = countingReads(database);
  const writer = recordingBucketChanges(database, random);
  const settings = { createdAtMs: 0, copies: 1, writeQuorum: 1, blockBytes: 1024, md5Etags: true };
  const add = (name: string, through = writer) =>
    addBucket(through, { ...settings, id: newId<BucketId>(random), name });
  for (let at = 0; at < buckets; at++) await add(`bucket-${at}`);
  const time = { nowMs: 0 };
  const view = new BucketView(kv, { monotonicMs: () => time.nowMs });
  await view.all();
  return { database, writer, view, add, costOf, time };
}

test('a view reads only the buckets that have changed', async () => {
  const { writer, view, add, costOf } = await start(200);
  const hasPolicy = ({ policy }: BucketRecord) => policy !== undefined;
  expect(await view.where(hasPolicy)).toEqual([]);
  expect(await costOf(() => view.all())).toMatchObject({ entries: 1 });

  await add('another');
  const changed = await changeBucket(writer, 'bucket-7', (bucket) => ({ ...bucket, policy: '{}' }));
  await removeBucket(writer, 'bucket-8');
  expect(await costOf(() => view.all())).toMatchObject({ entries: 3 });
  expect(await view.all()).toEqual(await listBuckets(writer));
  expect(await view.where(hasPolicy)).toEqual([changed]);
  expect((await view.byId()).get(changed.id)).toEqual(changed);
});

test.each([2, 3, 32, 33, 300])('a view misses none of %i changes, in turn or at once', async (count) => {
  const { writer, view, add } = await start(1);
  for (let at = 0; at < count; at++) await add(`in-turn-${at}`);
  expect(await view.all()).toEqual(await listBuckets(writer));
  await Promise.all(Array.from({ length: count }, (_, at) => add(`at-once-${at}`)));
  expect(await view.all()).toEqual(await listBuckets(writer));
});

test('a view finds a repaired record after ten minutes', async () => {
  const { database, view, add, time } = await start(1);
  await add('repaired', database);
  time.nowMs += 600_000;
  expect(await view.all()).toHaveLength(2);
});

test('a view scans while the record of changes is unreadable, and the next change replaces that record', async () => {
  const { database, view, add, costOf } = await start(1);
  await add('before');
  await database.commit({ put: [{ key: bucketChangesKey, value: Uint8Array.of(1) }] });
  expect(await view.all()).toHaveLength(2);
  await add('after');
  expect(await view.all()).toHaveLength(3);
  expect(await costOf(() => view.all())).toMatchObject({ entries: 1 });
});
