/** The records of multipart uploads. A part references its blocks as soon as its record is committed. */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes, successor } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BucketId, UploadId } from '../../contracts/storage/ids.ts';
import type { Commit, Kv, Put } from '../kv/kv.ts';
import { partCharge, uploadCharge } from './charges.ts';
import { type BucketRecord, bucketCodec, bucketKey } from './records/bucket.ts';
import {
  allFinishedUploads,
  type FinishedUploadRecord,
  finishedUploadCodec,
  finishedUploadKey,
} from './records/finished-upload.ts';
import { type PartRecord, partCodec, partKey, partsOf } from './records/part.ts';
import { type UploadRecord, uploadCodec, uploadKey, uploadsIn } from './records/upload.ts';
import { type VersionRecord, versionCodec } from './records/version.ts';
import { commitEach, readRecord, type Stored, scanPages, scanRecords, transact, unchanged } from './stored.ts';

export async function findUpload(
  kv: Kv,
  bucket: BucketRecord,
  key: string,
  options: CallOptions & { readonly id: UploadId },
): Promise<Stored<UploadRecord>> {
  const stored = await readRecord(kv, uploadCodec, uploadKey(bucket.id, key, options.id), options);
  if (stored === undefined) throw noUpload(options.id);
  return stored;
}

export function noUpload(id: UploadId): CopysetError {
  return new CopysetError('not_found', `upload ${id} does not exist; it may have been completed or aborted`, {
    details: { what: 'upload' },
  });
}

export async function reloadUpload(
  kv: Kv,
  upload: Stored<UploadRecord>,
  options: CallOptions,
): Promise<Stored<UploadRecord>> {
  const stored = await readRecord(kv, uploadCodec, upload.key, options);
  if (stored === undefined) throw noUpload(upload.record.id);
  return stored;
}

type MarkOptions = CallOptions & {
  readonly reserveId?: ((upload: UploadRecord) => UploadRecord['reservedId']) | undefined;
  /** A failing completion can be repeated forever, so its mark counts as a write to this bucket (catalog-shares.ts). */
  readonly bucket?: BucketRecord;
};

/**
 * Marks the upload as being completed or aborted. Call this before reading its parts. A part that is recorded
 * afterwards reopens the upload.
 */
export function markCompleting(
  kv: Kv,
  upload: Stored<UploadRecord>,
  { reserveId, bucket, ...options }: MarkOptions = {},
): Promise<Stored<UploadRecord>> {
  return transact(
    kv,
    async () => {
      const now = await reloadUpload(kv, upload, options);
      const record = { ...now.record, isCompleting: true, ...(reserveId && { reservedId: reserveId(now.record) }) };
      const value = uploadCodec.encode(record);
      // Aborts are never refused, so repeating one must not fill the catalog's log with copies of the record.
      if (equalBytes(value, now.value)) return { commit: { expect: [unchanged(now)] }, value: now };
      const charged =
        bucket?.quotaBytes === undefined
          ? undefined
          : await readRecord(kv, bucketCodec, bucketKey(bucket.name), options);
      const expect = (charged === undefined ? [now] : [now, charged]).map(unchanged);
      return { commit: { expect, put: [{ key: now.key, value }] }, value: { ...now, value, record } };
    },
    options,
  );
}

/** Ends the uploads of a bucket that was deleted, by default all of them. */
export async function removeUploadsOf(
  kv: Kv,
  bucket: BucketId,
  { limit = Number.POSITIVE_INFINITY, ...options }: CallOptions & { readonly limit?: number } = {},
): Promise<void> {
  let removed = 0;
  for await (const { key, record } of scanRecords(kv, uploadCodec, uploadsIn(bucket), options)) {
    if (removed++ === limit) return;
    await kv.commit({ delete: [key] }, options);
    await removeParts(kv, record.id, options);
  }
}

const partSizeDecoder = partCodec.only('key', 'bytes');

/** Adds up the sizes of an upload's parts, without keeping the parts in memory. */
export async function uploadedBytes(kv: Kv, upload: UploadId, options: CallOptions = {}): Promise<number> {
  let bytes = 0;
  for await (const { record } of scanRecords(kv, partSizeDecoder, partsOf(upload), options)) bytes += record.bytes;
  return bytes;
}

/** Returns what the upload and its parts count against a quota. */
export async function chargeWithParts(kv: Kv, upload: UploadRecord, options: CallOptions): Promise<number> {
  let bytes = uploadCharge(upload);
  for await (const { record } of scanRecords(kv, partSizeDecoder, partsOf(upload.id), options))
    bytes += partCharge(record);
  return bytes;
}

/** Returns the first `limit` parts whose numbers are above `after`. No other part is read. */
export async function listPartsAfter(
  kv: Kv,
  upload: UploadId,
  { after, limit }: { readonly after: number; readonly limit: number },
  options: CallOptions = {},
): Promise<PartRecord[]> {
  const parts: PartRecord[] = [];
  if (limit === 0) return parts;
  const range = { ...partsOf(upload), from: successor(partKey(upload, after)), pageSize: limit };
  for await (const { record } of scanRecords(kv, partCodec, range, options)) if (parts.push(record) === limit) break;
  return parts;
}

export function totalPartBytes(parts: readonly PartRecord[]): number {
  return parts.reduce((sum, part) => sum + part.bytes, 0);
}

/**
 * Deletes the part records of a completed or aborted upload, in batches. The call is idempotent. It stops when one of
 * the expectations fails.
 */
export async function removeParts(
  kv: Kv,
  upload: UploadId,
  { expect = [], ...options }: CallOptions & Pick<Commit, 'expect'> = {},
): Promise<void> {
  for (;;) {
    const limit = kv.limits.maxOpsPerCommit - expect.length;
    const { entries } = await kv.range({ ...partsOf(upload), limit }, options);
    if (entries.length === 0) return;
    if (!(await kv.commit({ expect, delete: entries.map(({ key }) => key) }, options)).committed) return;
  }
}

/** The result of an upload that was completed in the last day. */
export async function findFinishedUpload(
  kv: Kv,
  id: UploadId,
  options: CallOptions = {},
): Promise<FinishedUploadRecord | undefined> {
  return (await readRecord(kv, finishedUploadCodec, finishedUploadKey(id), options))?.record;
}

type Completed = {
  readonly upload: UploadRecord;
  readonly request: Uint8Array;
  readonly version: VersionRecord;
  readonly wallMs: number;
};

/** Returns the record with which a repeated completion is answered. */
export function finishedUploadPut({ upload, request, version: whole, wallMs }: Completed): Put {
  const omitted = { blocks: [], manifest: undefined, manifestDepth: undefined, partDigests: undefined };
  const version = versionCodec.encode({ ...whole, ...omitted });
  const { id: uploadId, bucketId, key } = upload;
  const finished = { uploadId, bucketId, key, finishedAtMs: Math.floor(wallMs), request, version, upload };
  return { key: finishedUploadKey(uploadId), value: finishedUploadCodec.encode(finished) };
}

export async function expireFinishedUploads(kv: Kv, beforeMs: number, options: CallOptions = {}): Promise<void> {
  for await (const page of scanPages(kv, allFinishedUploads, options)) {
    const expired = page.filter(({ value }) => finishedUploadCodec.decode(value).finishedAtMs < beforeMs);
    const deletions = expired.map(({ key }) => ({ delete: [key] }));
    await commitEach(kv, deletions, options);
  }
}
