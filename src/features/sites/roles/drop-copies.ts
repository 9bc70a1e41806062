/**
 * A follower's uploads and locks are copies of the home's. They are right only while the site misses no change in the
 * home's log, and it may use them only if it takes over without a loss. In all other cases it drops them first.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { locksInForce, revokeLocks } from '../../../store/catalog/app-locks.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import { abortUploadsIf } from '../../../store/catalog/lifecycle/expire.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { isPassive, isWriter } from '../../../store/catalog/replicated.ts';
import { emptyRange } from '../../../store/catalog/stored.ts';
import { uploadsIn } from '../../../store/catalog/uploads.ts';
import type { Expectation } from '../../../store/kv/kv.ts';
import { haveSameEpoch } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';

/** Call this only for a bucket that takes no writes in this site. */
export async function dropCopies(
  { context }: SiteDependencies,
  bucket: BucketRecord,
  options: CallOptions,
): Promise<void> {
  const { kv, stamps } = context;
  await abortUploadsIf(kv, { bucket, stamps, isDue: isPassive }, options);
  const locks = await Array.fromAsync(locksInForce(kv, bucket, options));
  // The caller's plan is outdated if this site has become the home meanwhile, and its commit will fail.
  if (locks.length > 0 && isPassive((await findBucket(kv, bucket.name, options)).record))
    await revokeLocks(kv, locks, options);
}

/**
 * Drops the copies if they would be wrong under the new roles, and returns what the commit of the roles must expect.
 */
export async function dropCopiesFor(
  deps: SiteDependencies,
  bucket: BucketRecord,
  after: BucketSites,
  options: CallOptions,
): Promise<Expectation[]> {
  if (bucket.sites === undefined || !isPassive(bucket) || keepsCopies(bucket.sites, after)) return [];
  await dropCopies(deps, bucket, options);
  return [emptyRange(uploadsIn(bucket.id))];
}

function keepsCopies(before: BucketSites, after: BucketSites): boolean {
  if (after.replicas.length === 0 || after.hold !== undefined || isWriter(after)) return false;
  // In a planned move, the old home has sent or ended all uploads and locks that the new one lacked (move-home.ts).
  return haveSameEpoch(before, after) || (after.home === after.self && after.losslessAt !== undefined);
}
