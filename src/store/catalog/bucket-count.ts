/**
 * Counts the buckets of a site, in the commits that create and delete them. Each commit changes one of 16 counters, so
 * that concurrent commits rarely conflict. A client's bucket goes only into a counter that has less than a 16th of the
 * limit, so clients on different nodes cannot exceed the limit together.
 */
import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Commit, Kv } from '../kv/kv.ts';
import { allBucketCounts, bucketCountCodec, bucketCountKey } from './records/bucket-count.ts';
import { absent } from './stored.ts';

/** This is the default limit of an account in S3. */
export const maxBuckets = 10_000;
export const counterCount = 16;

type CountUpdate = Required<Pick<Commit, 'expect' | 'put' | 'delete'>>;
type Counter = { readonly key: Uint8Array; readonly value: Uint8Array | undefined; readonly buckets: number };

/** Only with `isLimited` is the bucket ever refused. Replicas, rejoins and restores must not depend on clients. */
export async function planNewBucket(
  kv: Kv,
  id: BucketId,
  { isLimited = false, ...options }: CallOptions & { readonly isLimited?: boolean },
): Promise<CountUpdate> {
  const counters = await readCounters(kv, options);
  if (isLimited && counters.reduce((sum, { buckets }) => sum + buckets, 0) >= maxBuckets)
    throw new CopysetError(
      'request.too_large',
      `The site has reached its limit of ${maxBuckets} buckets; delete one, or use prefixes in an existing bucket`,
      { details: { reason: 'buckets' } },
    );
  const withRoom = counters.filter(({ buckets }) => buckets < maxBuckets / counterCount);
  return planChange(withRoom.length > 0 ? withRoom : counters, id, 1);
}

export async function planRemovedBucket(kv: Kv, id: BucketId, options: CallOptions): Promise<CountUpdate> {
  const used = (await readCounters(kv, options)).filter(({ buckets }) => buckets > 0);
  return used.length > 0 ? planChange(used, id, -1) : { expect: [], put: [], delete: [] };
}

async function readCounters(kv: Kv, options: CallOptions): Promise<Counter[]> {
  const { entries } = await kv.range({ ...allBucketCounts, limit: counterCount }, options);
  return Array.from({ length: counterCount }, (_, at) => {
    const key = bucketCountKey(at);
    const value = entries.find((entry) => equalBytes(entry.key, key))?.value;
    return { key, value, buckets: value === undefined ? 0 : bucketCountCodec.decode(value).buckets };
  });
}

/** The id of the bucket is random, so it chooses the counter. */
function planChange(counters: readonly Counter[], id: BucketId, change: 1 | -1): CountUpdate {
  const { key, value, buckets } = present(counters[Number.parseInt(id.slice(-4), 16) % counters.length], 'a counter');
  return {
    expect: [value === undefined ? absent(key) : { kind: 'value', key, value }],
    put: buckets + change > 0 ? [{ key, value: bucketCountCodec.encode({ buckets: buckets + change }) }] : [],
    delete: buckets + change > 0 ? [] : [key],
  };
}
