/** Finds the placement classes that may hold data. A check that looked only at each bucket's class would miss some. */

import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { memoize } from '../../base/collections/memoize.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import type { Kv } from '../kv/kv.ts';
import { ownClassesOf } from './bucket-classes.ts';
import type { BucketRecord } from './records/bucket.ts';
import { moveKey, readConversions } from './records/move.ts';
import { allUploads, uploadCodec, uploadsIn } from './uploads.ts';

/** A bucket with more open uploads is assumed to have some in each of its former classes. */
const maxUploads = 500;
const bucketsAtOnce = 8;

/** Returns the bucket's own classes, and then the former ones in which it may still have objects or open uploads. */
export async function classesOfBucket(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<ClassId[]> {
  return [...ownClassesOf(bucket), ...(await formerClassesOf(kv, bucket, options))];
}

async function formerClassesOf(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<ClassId[]> {
  const former = bucket.formerClasses?.filter((classId) => !ownClassesOf(bucket).includes(classId)) ?? [];
  if (former.length === 0) return [];
  // The uploads are read first, because completing one of them writes the record of a move.
  const { entries, more } = await kv.range({ ...uploadsIn(bucket.id), limit: maxUploads }, options);
  if (more || (await kv.get(moveKey(bucket.id), options)) !== undefined) return former;
  const ofUploads = new Set(entries.map(({ value }) => uploadCodec.decode(value).classId));
  return former.filter((classId) => ofUploads.has(classId));
}

type Buckets = readonly BucketRecord[];

/** A bucket with a cold placement appears under both of its classes. */
export const byOwnClass = memoize((buckets: Buckets): ReadonlyMap<ClassId, Buckets> => {
  const byClass = new Map<ClassId, BucketRecord[]>();
  for (const bucket of buckets)
    for (const classId of ownClassesOf(bucket)) byClass.getOrInsertComputed(classId, () => []).push(bucket);
  return byClass;
});
const withFormerClasses = memoize((buckets: Buckets) => buckets.filter((each) => each.formerClasses !== undefined));

/** Returns the buckets that may have data in each class. */
export async function bucketsByClass(kv: Kv, buckets: Buckets, options: CallOptions): Promise<Map<ClassId, Buckets>> {
  const leaving = new Map<ClassId, BucketRecord[]>();
  const candidates = await withUploadsOrMoves(kv, withFormerClasses(buckets), options);
  await mapBounded(candidates, bucketsAtOnce, async (bucket) => {
    for (const classId of await formerClassesOf(kv, bucket, options))
      leaving.getOrInsertComputed(classId, () => []).push(bucket);
  });
  const byClass = new Map(byOwnClass(buckets));
  for (const [classId, more] of leaving) {
    const all = [...(byClass.get(classId) ?? []), ...more];
    byClass.set(
      classId,
      all.sort((one, other) => (one.name < other.name ? -1 : 1)),
    );
  }
  return byClass;
}

/** Saves two reads for each bucket whose conversion has ended. If it cannot tell cheaply, it returns all buckets. */
async function withUploadsOrMoves(kv: Kv, buckets: Buckets, options: CallOptions): Promise<Buckets> {
  if (buckets.length <= 1) return buckets;
  // The order of the reads matters, as in `formerClassesOf`.
  const uploads = await kv.range({ ...allUploads, limit: maxUploads }, options);
  if (uploads.more) return buckets;
  const ids = await readConversions(kv, options);
  for (const { value } of uploads.entries) ids.add(uploadCodec.decode(value).bucketId);
  return buckets.filter(({ id }) => ids.has(id));
}
