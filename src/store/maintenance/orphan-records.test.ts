import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { catalogCopyCodec, catalogCopyKey } from '../../features/backup/catalog-copy/copy-record.ts';
import { findBucket } from '../catalog/buckets.ts';
import { type RecordKind, rangeOf } from '../catalog/codec.ts';
import { cursorCodec, JobPosition } from '../catalog/positions.ts';
import { bucketKey } from '../catalog/records/bucket.ts';
import { contentCountCodec, contentCountKey } from '../catalog/records/content-count.ts';
import { removeOrphanRecords } from './orphan-records.ts';

test('positions, counts of content and records of catalog copies go with their bucket or volume', async () => {
  const { kv, store, context, registry } = await startMemoryStorage({ volumes: 3 });
  for (const name of ['kept', 'deleted']) {
    await store.createBucket(name);
    const { record: bucket } = await findBucket(kv, name);
    const key = contentCountKey(bucket.id, new Uint8Array(16));
    await kv.commit({ put: [{ key, value: contentCountCodec.encode({ versions: 1 }) }] });
    await new JobPosition(context, { job: 'example', codec: cursorCodec, bucket }).save({ revision: 1 }, {});
  }
  for (const volume of [registry.all()[0]?.entry.id, '00000000000000ff'] as VolumeId[]) {
    await new JobPosition(context, { job: 'example', codec: cursorCodec, volume }).save({ revision: 1 }, {});
    await kv.commit({ put: [{ key: catalogCopyKey(volume), value: catalogCopyCodec.encode({ triedAtMs: 1 }) }] });
  }
  await kv.commit({ delete: [bucketKey('deleted')] });
  await store.createBucket('deleted');
  await removeOrphanRecords(kv, {});
  const count = async (kind: RecordKind) => (await kv.range({ ...rangeOf(kind), limit: 100 })).entries.length;
  expect([await count('jobPosition'), await count('contentCount'), await count('catalogCopy')]).toEqual([2, 1, 1]);
});
