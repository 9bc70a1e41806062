/**
 * A bucket that the option `buckets` has created is a *placeholder* while it is empty. A new store has such buckets
 * before an operator can restore it or join it to a group. So a placeholder gives way to a restored or replicated
 * bucket of its name.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Kv } from '../kv/kv.ts';
import { isEmpty, removeBucket } from './buckets.ts';
import { type BucketRecord, bucketCodec, bucketKey } from './records/bucket.ts';
import { uploadsIn } from './records/upload.ts';
import { readRecord } from './stored.ts';

/** Replication, locks of applications, quotas and open uploads all mean that somebody relies on this very bucket. */
export async function isPlaceholder(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<boolean> {
  const { isFromOption, sites, lockTerm, quotaBytes, pendingQuotaBytes } = bucket;
  if (isFromOption !== true || (sites ?? lockTerm ?? quotaBytes ?? pendingQuotaBytes) !== undefined) return false;
  const uploads = await kv.range({ ...uploadsIn(bucket.id), limit: 1 }, options);
  return uploads.entries.length === 0 && (await isEmpty(kv, bucket, options));
}

export async function withoutPlaceholders(kv: Kv, buckets: readonly BucketRecord[], options: CallOptions) {
  const others: BucketRecord[] = [];
  for (const bucket of buckets) if (!(await isPlaceholder(kv, bucket, options))) others.push(bucket);
  return others;
}

/** Returns the bucket of this name if it is a placeholder. */
export async function findPlaceholder(kv: Kv, name: string, options: CallOptions): Promise<BucketRecord | undefined> {
  const bucket = (await readRecord(kv, bucketCodec, bucketKey(name), options))?.record;
  return bucket !== undefined && (await isPlaceholder(kv, bucket, options)) ? bucket : undefined;
}

/** Rejects with `not_empty` if a client has written to the bucket meanwhile. */
export function removePlaceholder(kv: Kv, { name, id }: BucketRecord, { signal }: CallOptions): Promise<void> {
  return removeBucket(kv, name, { signal, bucketIds: new Map([[name, id]]) });
}
