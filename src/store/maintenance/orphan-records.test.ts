import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import type { VolumeId } from '../../base/ids.ts';
import { findBucket } from '../catalog/buckets.ts';
import { type RecordKind, rangeOf } from '../catalog/codec/keys.ts';
import { JobPosition } from '../catalog/job-positions.ts';
import { setQuota } from '../catalog/quotas.ts';
import { bucketKey } from '../catalog/records/bucket.ts';
import { catalogCopyCodec, catalogCopyKey } from '../catalog/records/catalog-copy.ts';
import { cursorCodec } from '../catalog/records/cursor.ts';
import { removeOrphanRecords } from './orphan-records.ts';

test('positions, quota shares and records of catalog copies go when their bucket or volume is gone', async () => {
  const { kv, store, context, registry } = await startMemoryStorage({ volumes: 3 });
  for (const name of ['kept', 'deleted']) {
    await store.createBucket(name);
    await setQuota(kv, name, 100, context);
    const { record: bucket } = await findBucket(kv, name);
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
  expect([await count('jobPosition'), await count('quota'), await count('catalogCopy')]).toEqual([2, 16, 1]);
});
