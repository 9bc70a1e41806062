/**
 * The records of multipart uploads and of their parts, with the functions that read and remove them.
 *
 * A part references its blocks as soon as its record is committed. A completion or an abort first marks the upload, and
 * then reads the parts. A part that arrives in between reopens the upload, so the other request reads them again. The
 * result of a completion stays for a day. parts.ts has the transactions that also update a quota.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes, hex, successor, utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { sha256 } from '../../base/hash/hash.ts';
import { dayMs, hourMs } from '../../base/units.ts';
import { cannedAcls } from '../../contracts/s3/acl.ts';
import { type BucketId, idBytes, type UploadId } from '../../contracts/storage/ids.ts';
import type { Commit, Kv, Put } from '../kv/kv.ts';
import { recordCharge } from './charges.ts';
import {
  blockRefField,
  bytesField,
  checksumField,
  checksumKindField,
  checksumTypeField,
  defineRecord,
  enumField,
  flagField,
  idField,
  idKey,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  terminator,
  textField,
  textMapField,
  uint16Key,
  uintField,
} from './codec.ts';
import { type BucketRecord, bucketCodec, bucketKey } from './records/bucket.ts';
import { encryptionField } from './records/encryption.ts';
import { versionLockField } from './records/object-lock.ts';
import { type VersionRecord, versionCodec } from './records/version.ts';
import { isReplicated, sourcesOf } from './replicated.ts';
import { commitEach, readRecord, type Stored, scanPages, scanRecords, transact, unchanged } from './stored.ts';

const fenceFields = { name: required(1, textField), token: required(2, uintField) };

const reservedIdFields = { stamp: required(1, uintField), site: required(2, uintField) };

/** A multipart upload that is neither completed nor aborted. */
const uploadFields = {
  id: required(1, idField<UploadId>()),
  bucketId: required(2, idField<BucketId>()),
  key: required(3, textField),
  startedAtMs: required(4, uintField),
  metadata: required(5, textMapField),
  contentType: optional(6, textField),
  contentEncoding: optional(7, textField),
  cacheControl: optional(8, textField),
  contentDisposition: optional(9, textField),
  contentLanguage: optional(10, textField),
  expires: optional(11, textField),
  tags: optional(12, textMapField),
  /** The checksum algorithm that the parts use. */
  checksumKind: optional(13, checksumKindField),
  checksumType: optional(14, checksumTypeField),
  /**
   * Set while the upload is being completed or aborted. A part that arrives during that time clears the flag, which
   * reopens the upload.
   */
  isCompleting: optional(15, flagField),
  /**
   * How often a part has reopened the upload. Without this counter, a second completion could restore the earlier bytes
   * of this record, and a completion that had read an outdated list of parts would succeed.
   */
  reopened: optional(16, uintField),
  /** The canned ACL of the resulting object. The default is `private`. */
  acl: optional(17, enumField(cannedAcls)),
  /** The placement class of all parts, which is the class that the bucket had when the upload began. */
  classId: optional(18, uintField),
  websiteRedirect: optional(19, textField),
  /** Only the server itself may store parts and complete the upload. */
  isInternal: optional(20, flagField),
  /** The upload and its new parts go into the bucket's log, because the bucket has or had a standby. */
  isLogged: optional(21, flagField),
  /** A standby has lacked the upload, so the log gets every change of this record. */
  isResent: optional(22, flagField),
  /** The resulting object is cold. */
  isCold: optional(23, flagField),
  /** The version id that completions announce to their clients, so that a repeated one announces the same. */
  reservedId: optional(25, recordField(defineRecord('reserved id', 1, reservedIdFields))),
  /** The upload can be completed only while this lock is held. */
  fence: optional(30, recordField(defineRecord('fence', 1, fenceFields))),
  /** The retention and the legal hold of the resulting object. */
  lock: optional(45, versionLockField),
  /** All parts are encrypted with the content key in this field. */
  encryption: optional(40, encryptionField),
};

export type UploadRecord = RecordOf<typeof uploadFields>;
export const uploadCodec = defineRecord('upload', 1, uploadFields);

export function uploadKey(bucket: BucketId, key: string, id: UploadId): Uint8Array {
  return keyOf('upload', idKey(bucket), utf8(key), terminator, idKey(id));
}

/** All uploads in a bucket, or those whose key starts with `prefix`. */
export function uploadsIn(bucket: BucketId, prefix = ''): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('upload', idKey(bucket), utf8(prefix));
}

export const allUploads = rangeOf('upload');

/** A part of a multipart upload. It references its blocks until the upload is completed or aborted. */
const partFields = {
  uploadId: required(1, idField<UploadId>()),
  bucketId: required(2, idField<BucketId>()),
  /** The object key, needed to find the upload. */
  key: required(3, textField),
  number: required(4, uintField),
  bytes: required(5, uintField),
  etag: required(6, textField),
  modifiedAtMs: required(7, uintField),
  classId: required(8, uintField),
  blocks: required(9, listField(blockRefField)),
  manifest: optional(10, blockRefField),
  manifestDepth: optional(11, uintField),
  checksum: optional(12, checksumField),
  /** The part has data of another site, and belongs to no upload; see features/sites/blocks/early-parts.ts. */
  isEarly: optional(13, flagField),
  /** The early part belongs to a version that its source has committed. */
  isOfVersion: optional(14, flagField),
  /** The same as in the upload. */
  isLogged: optional(15, flagField),
  /** The source has announced this early part for an upload that is still open there. */
  isAnnounced: optional(16, flagField),
  /** The CRC64NVME from which the default checksum of the object is computed. Clients do not see it. */
  crc64: optional(20, bytesField),
};

export type PartRecord = RecordOf<typeof partFields>;
export const partCodec = defineRecord('part', 1, partFields);

export function partKey(upload: UploadId, number: number): Uint8Array {
  return keyOf('part', idKey(upload), uint16Key(number));
}

export function partsOf(upload: UploadId): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('part', idKey(upload));
}

export const allParts = rangeOf('part');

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
  let attempts = 0;
  return transact(
    kv,
    async () => {
      // The commit expects the record, so the first attempt need not read it again.
      const now = attempts++ === 0 ? upload : await reloadUpload(kv, upload, options);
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

/** Returns the record that the commit of a part must leave. That is the same object unless the upload is marked. */
export function reopened(upload: Stored<UploadRecord>): Stored<UploadRecord> {
  if (upload.record.isCompleting !== true) return upload;
  const count = (upload.record.reopened ?? 0) + 1;
  const record = { ...upload.record, isCompleting: undefined, reservedId: undefined, reopened: count };
  return { key: upload.key, value: uploadCodec.encode(record), record };
}

/** Returns what the commit of a part must write besides the part. */
export function reopenPut(upload: Stored<UploadRecord>): Put[] {
  return upload.record.isCompleting === true ? [{ key: upload.key, value: reopened(upload).value }] : [];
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

/** Returns what the upload counts against a quota without its parts. Like all of charges.ts, the formula is frozen. */
export function uploadCharge(upload: UploadRecord): number {
  return recordCharge(upload) + Buffer.byteLength(upload.fence?.name ?? '');
}

export function partCharge({ key, bytes }: Pick<PartRecord, 'key' | 'bytes'>): number {
  return Math.max(bytes, recordCharge({ key }));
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
    const { entries, more } = await kv.range({ ...partsOf(upload), limit }, options);
    if (entries.length === 0) return;
    const { committed } = await kv.commit({ expect, delete: entries.map(({ key }) => key) }, options);
    if (!committed || !more) return;
  }
}

/** Works like `removeParts` without a read, for a caller that knows the numbers of all parts. */
export async function removeNumberedParts(kv: Kv, upload: UploadId, numbers: readonly number[]): Promise<void> {
  await commitEach(
    kv,
    numbers.map((number) => ({ delete: [partKey(upload, number)] })),
  );
}

/**
 * The result of a completed multipart upload. It is stored for a day, so that a client that missed the response can
 * repeat the request. A different completion of the same upload is rejected.
 */
const finishedFields = {
  uploadId: required(1, idField<UploadId>()),
  bucketId: required(2, idField<BucketId>()),
  key: required(3, textField),
  finishedAtMs: required(4, uintField),
  /** SHA-256 of the completion request. */
  request: required(5, bytesField),
  /** The record of the resulting version, without its blocks and the digests of its parts. */
  version: required(6, bytesField),
  /** Policies judge a repeated completion by the upload's settings, as they judged the first one. */
  upload: optional(7, recordField(uploadCodec)),
};

export type FinishedUploadRecord = RecordOf<typeof finishedFields>;
export const finishedUploadCodec = defineRecord('finished upload', 1, finishedFields);

export function finishedUploadKey(upload: UploadId): Uint8Array {
  return keyOf('finished', idKey(upload));
}

export const allFinishedUploads = rangeOf('finished');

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

/**
 * An *early part* has data that a replica has received before it commits the version;
 * features/sites/blocks/early-parts.ts explains its kinds. This is how long one is kept. Each expires by its own age,
 * or a client could keep any amount of data by aborting uploads of one key again and again. A version that the source
 * has committed can need days to cross a slow link.
 */
export const earlyPartsMs = { ofOpenWrite: dayMs, ofVersion: 7 * dayMs, ifSpaceIsNeeded: hourMs } as const;

/** Returns milliseconds since the part was written. `bucket` is undefined if the part's bucket is gone. */
export function lifetimeOfEarlyPart(
  part: PartRecord,
  { bucket, isSpaceNeeded }: { readonly bucket: BucketRecord | undefined; readonly isSpaceNeeded: boolean },
): number {
  const sites = bucket !== undefined && isReplicated(bucket) ? bucket.sites : undefined;
  if (part.isAnnounced === true) {
    // Only the link that has brought the part can hear that its upload has ended.
    const isItsSource = (source: string) => idOfAnnounced({ ...part, source }) === part.uploadId;
    return !isSpaceNeeded && sites !== undefined && sourcesOf(sites).some(isItsSource) ? earlyPartsMs.ofOpenWrite : 0;
  }
  if (sites === undefined) return earlyPartsMs.ifSpaceIsNeeded;
  if (part.isOfVersion === true) return earlyPartsMs.ofVersion;
  return isSpaceNeeded ? earlyPartsMs.ifSpaceIsNeeded : earlyPartsMs.ofOpenWrite;
}

/** The uploads that one source has announced for a bucket, or only the one with the id `upload`. */
export type Announced = {
  readonly bucketId: BucketId;
  readonly source: string;
  readonly upload?: UploadId | undefined;
};

export function idOfAnnounced({ bucketId, source }: Announced): UploadId {
  return hex(earlyPartDigest(['announced', bucketId, source])) as UploadId;
}

export function earlyPartDigest(words: readonly unknown[]): Uint8Array {
  return sha256(utf8(words.join(' '))).subarray(0, idBytes);
}
