/** The buckets that an edge may read. A grant ends with its bucket, and only the operator can give it to another. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import { refusePartialFork } from '../../../store/catalog/forks.ts';
import { type BucketGrant, type EdgeRecord, isGranted } from '../../../store/catalog/records/attachment.ts';
import { type BucketRecord, bucketCodec, bucketKey, lastingIdOf } from '../../../store/catalog/records/bucket.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';

/** Every answer to an edge has the settings of all its buckets. */
const maxBuckets = 32;

/** Returns the edge's buckets, without those that were deleted. */
export async function readGranted(kv: Kv, { buckets }: EdgeRecord, options: CallOptions): Promise<BucketRecord[]> {
  const found = await Promise.all(buckets.map(({ name }) => readRecord(kv, bucketCodec, bucketKey(name), options)));
  return found.flatMap((stored) => (stored !== undefined && isGranted(buckets, stored.record) ? [stored.record] : []));
}

/** Returns the buckets that have these names now. Rejects if an edge cannot have them. */
export async function findGrantable(kv: Kv, given: readonly string[], options: CallOptions): Promise<BucketRecord[]> {
  const names = [...new Set(given)].sort();
  if (names.length === 0 || names.length > maxBuckets)
    throw new CopysetError('request.invalid', `Name 1 to ${maxBuckets} buckets for the edge, with --buckets`);
  const buckets: BucketRecord[] = [];
  for (const name of names) {
    const { record } = await findBucket(kv, name, options);
    if (record.isRootOnly === true)
      throw new CopysetError('request.invalid', `Only the root key may read bucket ${name}, so no edge can have it`);
    refusePartialFork(record);
    buckets.push(record);
  }
  return buckets;
}

export function grantOf(bucket: BucketRecord): BucketGrant {
  return { id: lastingIdOf(bucket), name: bucket.name };
}

export function namesOf(buckets: readonly { readonly name: string }[]): string[] {
  return buckets.map(({ name }) => name);
}

/** An operator who repeats the edge's list to change one entry may not know that a name has gone to another bucket. */
export function refuseSuccessors({ name, buckets }: EdgeRecord, wanted: readonly BucketRecord[]): void {
  const successors = wanted.filter((each) => namesOf(buckets).includes(each.name) && !isGranted(buckets, each));
  if (successors.length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    `Bucket ${namesOf(successors).join(', ')} was deleted and created again since edge ${name} got it, and may ` +
      'belong to somebody else. Leave it out, or add --force to let the edge read the new bucket',
  );
}
