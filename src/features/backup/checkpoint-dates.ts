/**
 * Decides which files keep their dates when they are restored into an existing bucket. Checkpoints are judged by their
 * dates, so new ones would put an old step in conflict with all later steps, and would hide overwrites and rollbacks.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { matchRules } from '../../store/catalog/checkpoints.ts';
import { findCurrent } from '../../store/catalog/find-version.ts';
import { lastFilesAbove } from '../../store/catalog/last-files.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import type { Kv } from '../../store/kv/kv.ts';

/** Returns the version of a key that was current in the snapshot. */
export type FindSaved = (key: string) => Promise<VersionRecord | undefined>;

/** An old date must not make a lifecycle rule delete the restored object, or the version that it replaces. */
export function keepsDate(bucket: BucketRecord, key: string, { overwrites }: { overwrites?: boolean | undefined }) {
  if (matchRules(bucket, key).next().done) return false;
  return !bucket.lifecycle?.rules.some(
    ({ isEnabled, prefix = '', expireAfterDays, noncurrentDays, keptNoncurrentVersions }) =>
      isEnabled &&
      key.startsWith(prefix) &&
      (expireAfterDays !== undefined || (overwrites && (noncurrentDays ?? keptNoncurrentVersions) !== undefined)),
  );
}

/**
 * Whether the shard would end up with the last file of another save. It then needs a new date, which reveals the mix.
 */
export async function joinsOtherSave(
  kv: Kv,
  bucket: BucketRecord,
  key: string,
  { findSaved, signal }: CallOptions & { readonly findSaved: FindSaved },
): Promise<boolean> {
  for (const lastKey of lastFilesAbove(bucket, key)) {
    const own = (await findCurrent(kv, bucket, lastKey, { signal })).current?.record;
    if (own === undefined || own.isDeleteMarker) continue;
    const saved = await findSaved(lastKey);
    if (own.etag !== saved?.etag || own.modifiedAtMs !== saved.modifiedAtMs) return true;
  }
  return false;
}
