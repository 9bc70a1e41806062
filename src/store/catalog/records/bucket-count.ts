/** A counter of buckets. The site has as many buckets as all counters together; see ../buckets.ts. */
import { defineRecord, keyOf, rangeOf, required, uintField } from '../codec.ts';

export const bucketCountCodec = defineRecord('count of buckets', 1, { buckets: required(1, uintField) });

export function bucketCountKey(counter: number): Uint8Array {
  return keyOf('bucketCount', Uint8Array.of(counter));
}

export const allBucketCounts = rangeOf('bucketCount');
