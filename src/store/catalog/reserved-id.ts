/**
 * Reserves a version id before its commit.
 *
 * The response to a slow write begins before its commit, and must contain the version id. Such a write reserves its id
 * in advance. An id also orders the versions of a key, so it becomes unusable when another write of the key commits a
 * later one.
 */
import type { BucketRecord } from './records/bucket.ts';
import { siteNumberOf, type VersionName } from './records/version.ts';
import { isReplicated } from './replicated.ts';
import type { Stamp, Stamps } from './stamps.ts';

export type ReservedId = Pick<VersionName, 'stamp' | 'site'>;

/** The bucket of a write, and the current version of its key. */
type Target = { readonly bucket: BucketRecord; readonly current: Stamp | undefined };

/** Returns undefined if new versions of the bucket have no ids. */
export function reserveId(stamps: Stamps, { bucket, current }: Target): ReservedId | undefined {
  if (bucket.versioning !== 'enabled') return undefined;
  return { stamp: stamps.nextAbove(current, bucket).stamp, site: stamps.origin | ownNumber(bucket) };
}

/** Returns the id if a new version with it would become the current one, and undefined otherwise. */
export function ifUsable(id: ReservedId | undefined, { bucket, current }: Target): ReservedId | undefined {
  if (id === undefined || bucket.versioning !== 'enabled' || siteNumberOf(id) !== ownNumber(bucket)) return undefined;
  return id.stamp > (current?.stamp ?? 0) ? { stamp: id.stamp, site: id.site } : undefined;
}

function ownNumber(bucket: BucketRecord): number {
  return isReplicated(bucket) ? bucket.sites.selfNumber : 0;
}
