/** Finds the placement classes that may hold data. A check that looked only at each bucket's class would miss some. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { ClassId } from '../../base/block-address.ts';
import { getOrCreate } from '../../base/memoize.ts';
import type { Kv } from '../kv/kv.ts';
import { type BucketRecord, classOf } from './records/bucket.ts';
import { moveKey } from './records/move.ts';
import { uploadCodec, uploadsIn } from './records/upload.ts';

/** A bucket with more open uploads is assumed to have some in each of its former classes. */
const maxUploads = 500;

/** Returns the bucket's own class, and then the former ones in which it may still have objects or open uploads. */
export async function classesOfBucket(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<ClassId[]> {
  const own = classOf(bucket);
  const former = bucket.formerClasses?.filter((classId) => classId !== own) ?? [];
  if (former.length === 0) return [own];
  // The uploads are read first, because completing one of them writes the record of a move.
  const { entries, more } = await kv.range({ ...uploadsIn(bucket.id), limit: maxUploads }, options);
  if (more || (await kv.get(moveKey(bucket.id), options)) !== undefined) return [own, ...former];
  const ofUploads = new Set(entries.map(({ value }) => uploadCodec.decode(value).classId));
  return [own, ...former.filter((classId) => ofUploads.has(classId))];
}

/** Returns the buckets that may have data in each class. */
export async function bucketsByClass(
  kv: Kv,
  buckets: readonly BucketRecord[],
  options: CallOptions,
): Promise<Map<ClassId, BucketRecord[]>> {
  const byClass = new Map<ClassId, BucketRecord[]>();
  for (const bucket of buckets)
    for (const classId of await classesOfBucket(kv, bucket, options))
      getOrCreate(byClass, classId, () => []).push(bucket);
  return byClass;
}
