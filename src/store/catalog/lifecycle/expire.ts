/**
 * Removes the versions and uploads that are due, because of a lifecycle rule, a checkpoint rule or a change of this
 * site's role. The removal is the transaction of a client's delete, so quotas, tombstones and object lock apply in the
 * same way. Its commit also expects the bucket and the basis of the decision to be unchanged. So it cannot follow an
 * overwrite, a change of tags, the removal of the rule or a move of the home.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { type Expectation, type Kv, withCommit } from '../../kv/kv.ts';
import { findBucket, listBuckets } from '../buckets.ts';
import { lifecycleOrigin } from '../events.ts';
import { keepsVersions, mayHaveSeveralNulls } from '../find-version.ts';
import { removeUpload } from '../parts.ts';
import type { BucketRecord } from '../records/bucket.ts';
import { isPassive, isStandby, requireHome } from '../replicated.ts';
import { maxInsertedDistance, realIdOf, type Stamps, versionIdOf } from '../stamps.ts';
import { type Stored, scanRecords, unchanged } from '../stored.ts';
import { noUpload, removeParts, type UploadRecord, uploadCodec, uploadsIn } from '../uploads.ts';
import { removeVersion } from '../versions.ts';
import type { DueUpload, DueVersion } from './find-due.ts';

export type Expiry = CallOptions & {
  readonly bucket: Stored<BucketRecord>;
  readonly stamps: Stamps;
  readonly random: Random;
};

/** `changed` means that the decision is outdated. The next pass decides again. */
export type ExpiryOutcome = 'expired' | 'changed' | 'protected';

type Removable = Pick<DueVersion, 'kind' | 'version' | 'isProtected' | 'basis'>;
type Abortable = Pick<DueUpload, 'upload'> & { readonly basis?: readonly Expectation[] };

/** Concurrent removals share syncs. In a bucket with a quota, many of them would conflict on its counters. */
export function removalsAtOnce({ quotaBytes }: BucketRecord): number {
  return quotaBytes === undefined ? 64 : 4;
}

export async function expireVersion(kv: Kv, due: Removable, expiry: Expiry): Promise<ExpiryOutcome> {
  const { bucket, stamps, signal } = expiry;
  requireHome(bucket.record);
  if (due.isProtected) return 'protected';
  const target =
    due.kind === 'current' ? { stamp: markerStamp(due, expiry) } : { versionId: exactIdOf(bucket.record, due) };
  const guarded = expecting(kv, [unchanged(bucket), ...due.basis]);
  return await outcomeOf(
    removeVersion(guarded, bucket, due.version.key, { ...target, stamps, origin: lifecycleOrigin, signal }),
  );
}

export async function expireUpload(kv: Kv, { upload, basis = [] }: Abortable, expiry: Expiry): Promise<ExpiryOutcome> {
  const { bucket, stamps, signal } = expiry;
  // Only the home decides when the copy of one of its uploads ends.
  if (isPassive(bucket.record) && upload.record.isLogged === true) return 'changed';
  const guarded = expecting(kv, [unchanged(bucket), ...basis]);
  const outcome = await outcomeOf(removeUpload(guarded, { bucket, upload, stamps }, { signal }));
  if (outcome === 'expired') await removeParts(kv, upload.record.id, { signal });
  return outcome;
}

/**
 * Aborts the uploads that cannot be completed any more, because this site no longer accepts writes to their bucket. A
 * standby keeps those whose ends it will find in the bucket's log.
 */
export async function abortStrandedUploads(kv: Kv, stamps: Stamps, options: CallOptions = {}): Promise<void> {
  const isStranded = (bucket: BucketRecord, { isLogged }: UploadRecord) =>
    isPassive(bucket) && !(isStandby(bucket) && isLogged === true);
  for (const bucket of (await listBuckets(kv, options)).filter(isPassive))
    await abortUploadsIf(kv, { bucket, stamps, isDue: isStranded }, options);
}

type Selection = {
  readonly bucket: BucketRecord;
  readonly stamps: Stamps;
  /** Gets the bucket as the commit expects it, because this site may have begun to accept writes meanwhile. */
  readonly isDue: (bucket: BucketRecord, upload: UploadRecord) => boolean;
};

/** Aborts those uploads of a bucket that are due, and deletes their parts. */
export async function abortUploadsIf(kv: Kv, selection: Selection, options: CallOptions): Promise<void> {
  const { stamps, isDue } = selection;
  const { id, name } = selection.bucket;
  for await (const upload of scanRecords(kv, uploadCodec, uploadsIn(id), options)) {
    if (!isDue(selection.bucket, upload.record)) continue;
    const check = (now: BucketRecord) => {
      if (now.id !== id || !isDue(now, upload.record)) throw noUpload(upload.record.id);
    };
    try {
      await removeUpload(kv, { bucket: await findBucket(kv, name, options), upload, stamps, check }, options);
      await removeParts(kv, upload.record.id, options);
    } catch (error) {
      if (!isCopysetError(error, 'not_found')) throw error;
    }
  }
}

/** Whether the version's data is deleted. Otherwise it is only hidden by a delete marker. */
export function isPermanent(bucket: BucketRecord, { kind, version }: Removable): boolean {
  return kind !== 'current' || !keepsVersions(bucket) || (bucket.versioning === 'suspended' && version.isNull);
}

function exactIdOf(bucket: BucketRecord, { version }: Removable): string {
  return mayHaveSeveralNulls(bucket) ? realIdOf(version) : versionIdOf(version);
}

/**
 * In a multi-primary bucket, another site may have a newer version that has not arrived yet. The delete marker must not
 * hide it, so it sorts right after the expired version. The distance is random and at most a second: if a client
 * removes the marker, the next one needs another id.
 */
function markerStamp({ version }: Removable, { bucket, random }: Expiry): number | undefined {
  return bucket.record.sites?.writers === undefined
    ? undefined
    : version.stamp + 1 + random.integer(maxInsertedDistance);
}

/** Returns a view of the catalog whose commits reject with `conflict` unless the expectations hold. */
function expecting(kv: Kv, basis: readonly Expectation[]): Kv {
  return withCommit(kv, async (commit, options) => {
    const result = await kv.commit({ ...commit, expect: [...basis, ...(commit.expect ?? [])] }, options);
    if (result.committed) return result;
    if (result.failed < basis.length) throw new CopysetError('conflict', 'the object changed after it was judged');
    return { committed: false, failed: result.failed - basis.length };
  });
}

async function outcomeOf(removal: Promise<unknown>): Promise<ExpiryOutcome> {
  try {
    await removal;
    return 'expired';
  } catch (error) {
    if (isCopysetError(error, 'conflict', 'not_found')) return 'changed';
    if (isCopysetError(error, 'object.locked')) return 'protected';
    throw error;
  }
}
