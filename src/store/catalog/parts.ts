/**
 * Begins multipart uploads, records their parts, and aborts them. An upload and each of its parts count against the
 * quota of their bucket from the commit that records them until the commit that ends the upload.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { Kv, Put } from '../kv/kv.ts';
import { findBucket, listBuckets, reloadBucket } from './buckets.ts';
import { partCharge, uploadCharge } from './charges.ts';
import { planUsage } from './quotas.ts';
import type { BucketRecord } from './records/bucket.ts';
import { type PartRecord, partCodec, partKey } from './records/part.ts';
import { type UploadRecord, uploadCodec, uploadKey, uploadsIn } from './records/upload.ts';
import { isPassive, isStandby, requireSiteOfUploads } from './replicated.ts';
import type { Stamps } from './stamps.ts';
import { asRead, maxAttempts, readRecord, type Stored, scanRecords, unchanged } from './stored.ts';
import { chargeWithParts, markCompleting, noUpload, reloadUpload, removeParts } from './uploads.ts';
import { type PlacementGuard, resumeWrites, stillPlaced } from './versions.ts';

type NewUpload = { readonly bucket: Stored<BucketRecord>; readonly upload: UploadRecord; readonly stamps: Stamps };

/** Returns false if the bucket or its quota has changed since it was read. */
export async function addUpload(kv: Kv, request: NewUpload, options: CallOptions = {}): Promise<boolean> {
  const { bucket, upload, stamps } = request;
  if ((await resumeWrites(kv, bucket, stamps, options)) !== bucket) return false;
  const usage = await planUsage(kv, bucket.record, { uploadBytes: uploadCharge(upload), stamps }, options);
  const put = [{ key: uploadKey(bucket.record.id, upload.key, upload.id), value: uploadCodec.encode(upload) }];
  const commit = { expect: [unchanged(bucket), ...usage.expect], put: [...put, ...usage.put] };
  return (await kv.commit(commit, options)).committed;
}

export type UploadChange = {
  readonly bucket: Stored<BucketRecord>;
  readonly upload: Stored<UploadRecord>;
  readonly stamps: Stamps;
};

export type PutPart = UploadChange & {
  readonly part: PartRecord;
  readonly guard: PlacementGuard;
};

/**
 * Records a part and replaces an earlier one with the same number. If the upload is being completed or aborted, the new
 * part reopens it, so that the other request must read the parts again.
 */
export async function putPart(
  kv: Kv,
  request: PutPart,
  options: CallOptions = {},
): Promise<'committed' | 'layout-moved'> {
  const { part, guard, stamps } = request;
  const epoch = stillPlaced(guard);
  let { bucket, upload } = request;
  for (let tries = 0; tries < maxAttempts; tries++) {
    bucket = await resumeWrites(kv, bucket, stamps, options);
    requireSiteOfUploads(bucket.record);
    const usage = await planPartUsage(kv, bucket.record, request, options);
    const expect = [epoch, unchanged(upload), unchanged(bucket), ...usage.expect];
    // A standby may have got the upload while the part's data was arriving.
    const value = partCodec.encode({ ...part, isLogged: upload.record.isLogged });
    const put = [{ key: partKey(part.uploadId, part.number), value }, ...reopenPut(upload), ...usage.put];
    const result = await kv.commit({ expect, put }, options);
    if (result.committed) return 'committed';
    if (result.failed === 0) return 'layout-moved';
    if (result.failed === 1) upload = await reloadUpload(kv, upload, options);
    if (result.failed === 2) bucket = await reloadBucket(kv, bucket, options);
  }
  throw tooManyConflicts(`record part ${part.number}`);
}

async function planPartUsage(
  kv: Kv,
  bucket: BucketRecord,
  { part, stamps }: PutPart,
  options: CallOptions,
): Promise<Omit<Awaited<ReturnType<typeof planUsage>>, 'delete'>> {
  if (bucket.quotaBytes === undefined) return { expect: [], put: [] };
  const key = partKey(part.uploadId, part.number);
  const replaced = await readRecord(kv, partCodec, key, options);
  const uploadBytes = partCharge(part) - (replaced === undefined ? 0 : partCharge(replaced.record));
  const { expect, put } = await planUsage(kv, bucket, { uploadBytes, stamps }, options);
  return { expect: [asRead(key, replaced), ...expect], put };
}

/** Returns what the commit of a part must write besides the part. */
export function reopenPut({ key, record }: Stored<UploadRecord>): Put[] {
  if (record.isCompleting !== true) return [];
  const reopened = (record.reopened ?? 0) + 1;
  return [{ key, value: uploadCodec.encode({ ...record, isCompleting: undefined, reservedId: undefined, reopened }) }];
}

/** Aborts the upload. Its parts still reference their blocks until `removeParts` is called. `check` may refuse that. */
export async function removeUpload(
  kv: Kv,
  request: UploadChange & { readonly check?: (bucket: BucketRecord) => void },
  options: CallOptions = {},
): Promise<void> {
  let { bucket, upload } = request;
  for (let tries = 0; tries < maxAttempts; tries++) {
    bucket = await resumeWrites(kv, bucket, request.stamps, options);
    request.check?.(bucket.record);
    const hasQuota = bucket.record.quotaBytes !== undefined;
    if (hasQuota) upload = await markCompleting(kv, upload, options);
    const uploadBytes = hasQuota ? -(await chargeWithParts(kv, upload.record, options)) : 0;
    const usage = await planUsage(kv, bucket.record, { uploadBytes, stamps: request.stamps }, options);
    const expect = [unchanged(upload), unchanged(bucket), ...usage.expect];
    // The commit gets no signal, because the caller must learn its outcome in order to remove the parts.
    throwIfAborted(options.signal);
    const result = await kv.commit({ expect, put: usage.put, delete: [upload.key] });
    if (result.committed) return;
    if (result.failed === 0) upload = await reloadUpload(kv, upload, options);
    if (result.failed === 1) bucket = await reloadBucket(kv, bucket, options);
  }
  throw tooManyConflicts(`abort upload ${upload.record.id}`);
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

function tooManyConflicts(what: string): CopysetError {
  return new CopysetError('conflict', `${maxAttempts} attempts to ${what} conflicted with other changes`);
}
