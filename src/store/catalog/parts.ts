/**
 * Begins multipart uploads, records their parts, and aborts them. An upload and each of its parts count against the
 * quota of their bucket from the commit that records them until the commit that ends the upload.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Kv } from '../kv/kv.ts';
import { reloadBucket } from './buckets.ts';
import { planUsage } from './quotas.ts';
import type { BucketRecord } from './records/bucket.ts';
import { requireSiteOfUploads } from './replicated.ts';
import type { Stamps } from './stamps.ts';
import { asRead, maxAttempts, readRecord, type Stored, unchanged } from './stored.ts';
import {
  chargeWithParts,
  markCompleting,
  type PartRecord,
  partCharge,
  partCodec,
  partKey,
  reloadUpload,
  reopened,
  reopenPut,
  type UploadRecord,
  uploadCharge,
  uploadCodec,
  uploadKey,
} from './uploads.ts';
import { type PlacementGuard, resumeWrites, stillPlaced } from './versions.ts';

type NewUpload = { readonly bucket: Stored<BucketRecord>; readonly upload: UploadRecord; readonly stamps: Stamps };

/** Returns undefined if the bucket or its quota has changed since it was read. */
export async function addUpload(
  kv: Kv,
  request: NewUpload,
  options: CallOptions = {},
): Promise<Stored<UploadRecord> | undefined> {
  const { bucket, upload, stamps } = request;
  if ((await resumeWrites(kv, bucket, stamps, options)) !== bucket) return undefined;
  const usage = await planUsage(kv, bucket.record, { uploadBytes: uploadCharge(upload), stamps }, options);
  const put = { key: uploadKey(bucket.record.id, upload.key, upload.id), value: uploadCodec.encode(upload) };
  const commit = { expect: [unchanged(bucket), ...usage.expect], put: [put, ...usage.put] };
  return (await kv.commit(commit, options)).committed ? { ...put, record: uploadCodec.decode(put.value) } : undefined;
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
 * part reopens it, so that the other request must read the parts again. `request.upload` may be outdated. Resolves with
 * the record of the upload as the commit has left it.
 */
export async function putPart(
  kv: Kv,
  request: PutPart,
  options: CallOptions = {},
): Promise<Stored<UploadRecord> | 'layout-moved'> {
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
    if (result.committed) return reopened(upload);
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

function tooManyConflicts(what: string): CopysetError {
  return new CopysetError('conflict', `${maxAttempts} attempts to ${what} conflicted with other changes`);
}
