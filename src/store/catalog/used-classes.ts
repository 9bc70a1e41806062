/** Finds the placement classes that may hold data. A check that looked only at each bucket's class would miss some. */

import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { memoize } from '../../base/collections/memoize.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import type { Kv } from '../kv/kv.ts';
import { type BucketRecord, classOf } from './records/bucket.ts';
import { allMoves, moveCodec, moveKey } from './records/move.ts';
import { allUploads, uploadCodec, uploadsIn } from './uploads.ts';

/** A bucket with more open uploads is assumed to have some in each of its former classes. */
const maxUploads = 500;
const bucketsAtOnce = 8;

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

type Buckets = readonly BucketRecord[];

export const byOwnClass = memoize((buckets: Buckets): ReadonlyMap<ClassId, Buckets> => Map.groupBy(buckets, classOf));
const withFormerClasses = memoize((buckets: Buckets) => buckets.filter((each) => each.formerClasses !== undefined));

/** Returns the buckets that may have data in each class. */
export async function bucketsByClass(kv: Kv, buckets: Buckets, options: CallOptions): Promise<Map<ClassId, Buckets>> {
  const leaving = new Map<ClassId, BucketRecord[]>();
  const candidates = await withUploadsOrMoves(kv, withFormerClasses(buckets), options);
  await mapBounded(candidates, bucketsAtOnce, async (bucket) => {
    const [, ...former] = await classesOfBucket(kv, bucket, options);
    for (const classId of former) leaving.getOrInsertComputed(classId, () => []).push(bucket);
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
  // The order of the reads matters, as in `classesOfBucket`.
  const uploads = await kv.range({ ...allUploads, limit: maxUploads }, options);
  const moves = await kv.range({ ...allMoves, limit: buckets.length }, options);
  if (uploads.more || moves.more) return buckets;
  const ids = new Set([
    ...uploads.entries.map(({ value }) => uploadCodec.decode(value).bucketId),
    ...moves.entries.map(({ value }) => moveCodec.decode(value).bucketId),
  ]);
  return buckets.filter(({ id }) => ids.has(id));
}
