/** Multipart uploads: creates them, stores and lists their parts, and aborts them. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { checkKey } from '../../contracts/s3/names.ts';
import { newId, type UploadId } from '../../contracts/storage/ids.ts';
import { planFences } from '../catalog/app-locks.ts';
import { classFor, grantedCold, type Placing, placingFor, placingsOf } from '../catalog/bucket-classes.ts';
import { findBucket } from '../catalog/buckets.ts';
import { refuseFrozenFork } from '../catalog/forks.ts';
import { uploadExpiration } from '../catalog/lifecycle/rules.ts';
import { addUpload, putPart, removeUpload } from '../catalog/parts.ts';
import { quotaCheck } from '../catalog/quotas.ts';
import { type BucketRecord, classOf } from '../catalog/records/bucket.ts';
import { isPassive, requireHome, requireSiteOfUploads, requireWriter } from '../catalog/replicated.ts';
import { maxAttempts, readRecord, type Stored } from '../catalog/stored.ts';
import {
  findFinishedUpload,
  findUpload,
  listPartsAfter,
  type PartRecord,
  partCharge,
  partCodec,
  partKey,
  removeNumberedParts,
  removeParts,
  type UploadRecord,
} from '../catalog/uploads.ts';
import { checkChecksumKind, checksumOfContent } from './content/checksums.ts';
import { allowsDefaultChecksum } from './content/default-checksum.ts';
import { type WrittenContent, writeContent } from './content/write-content.ts';
import type { WriteSession } from './content/write-session.ts';
import type { ObjectContext } from './context.ts';
import { chooseEncryption, openUploadKey, wrapContentKey } from './encryption/content-keys.ts';
import { type CustomerKey, encryptionInfo, hidesMd5 } from './encryption/encryption.ts';
import { headersOf, partInfo, uploadInfo } from './info.ts';
import { checkLock, withSession } from './objects.ts';
import type { RecentUploads } from './recent-uploads.ts';
import type { StandbyTransfer, WithStandby } from './standby-transfer.ts';
import type {
  AnyBody,
  NewUpload,
  ObjectPath,
  PartInfo,
  PartOptions,
  PutPartOptions,
  UploadInfo,
  UploadPath,
} from './store.ts';

export async function createUpload(
  context: ObjectContext,
  path: ObjectPath,
  request: NewUpload,
  options: CallOptions,
): Promise<UploadId> {
  checkKey(path.key);
  // A rewrap waits for running writes, because they may have chosen an old master key.
  using _ = { [Symbol.dispose]: context.writes.begin() };
  const upload = {
    id: newId<UploadId>(context.random),
    key: path.key,
    ...headersOf(request.headers),
    tags: request.tags,
    acl: request.acl,
    lock: request.lock,
    checksumKind: request.checksum?.kind,
    checksumType: request.checksum?.type,
    fence: request.fence,
    isInternal: request.isInternal,
  };
  for (let tries = 0; tries < maxAttempts; tries++) {
    const bucket = await findBucket(context.kv, path.bucket, options);
    refuseFrozenFork(bucket.record);
    requireWriter(bucket.record);
    if (request.fence !== undefined) {
      requireHome(bucket.record);
      await planFences(context.kv, bucket.record, [request.fence], options);
    }
    checkLock(context, bucket.record, request);
    const asked = chooseEncryption(bucket.record, request.encryption);
    const encryption = asked && (await wrapContentKey(context, asked, options)).record;
    const startedAtMs = context.stamps.next().modifiedAtMs;
    const { id: bucketId, sites } = bucket.record;
    const isLogged = sites?.standby !== undefined || undefined;
    const isCold = grantedCold(bucket.record, request.isCold);
    const classId = classFor(bucket.record, { isCold });
    const record = { ...upload, startedAtMs, bucketId, classId, isCold, encryption, isLogged };
    const added = await addUpload(context.kv, { bucket, upload: record, stamps: context.stamps }, options);
    if (added === undefined) continue;
    context.recentUploads.remember(added);
    return upload.id;
  }
  throw new CopysetError('conflict', `bucket ${path.bucket} changed ${maxAttempts} times during one request`);
}

export type PartPath = UploadPath & { readonly number: number };

export function uploadPart(
  context: ObjectContext,
  path: PartPath,
  body: AnyBody,
  options: PutPartOptions,
): Promise<PartInfo> {
  const write: WritePart = async (session, { bucket, upload, key, toStandby }, call) => {
    const quota = await partQuotaCheck(context, bucket.record, { ...path, bytes: body.declaredBytes }, call);
    const needsMd5 = options.md5Etag === true;
    const md5Etags = needsMd5 || (bucket.record.md5Etags && options.isScratch !== true);
    const etags = { md5Etags, hidesMd5: hidesMd5(upload.record.encryption) && !needsMd5 };
    const stream = key && { key, number: path.number };
    const { checksumKind, encryption } = upload.record;
    const computesCrc64 = options.addsChecksum && !checksumKind && allowsDefaultChecksum(bucket.record, encryption);
    const rule = { ...call, ...etags, blockBytes: bucket.record.blockBytes, quota, stream, computesCrc64, toStandby };
    const place = stream === undefined ? options.place : undefined;
    const written = await writeContent(context, session, body, { ...rule, cutsTensors: place !== undefined, place });
    checkChecksumKind(upload.record, written.checksum);
    return written;
  };
  return recordPart(context, path, write, options);
}

async function partQuotaCheck(
  { kv, stamps }: ObjectContext,
  bucket: BucketRecord,
  { id, number, bytes }: PartPath & { readonly bytes: number | undefined },
  options: CallOptions,
): ReturnType<typeof quotaCheck> {
  if (bucket.quotaBytes === undefined) return undefined;
  const replaced = await readRecord(kv, partCodec, partKey(id, number), options);
  const replacedBytes = replaced === undefined ? 0 : partCharge(replaced.record);
  return await quotaCheck(kv, bucket, { bytes, replacedBytes, stamps }, options);
}

type OpenUpload = { readonly bucket: Stored<BucketRecord>; readonly upload: Stored<UploadRecord> };

/** `key` is the content key of an encrypted upload. */
type WritePart = (
  session: WriteSession,
  open: OpenUpload & { readonly key: Uint8Array | undefined; readonly toStandby: StandbyTransfer | undefined },
  options: CallOptions,
) => Promise<WrittenContent>;

export async function recordPart(
  context: ObjectContext,
  path: PartPath,
  write: WritePart,
  options: PartOptions & CustomerKey & WithStandby,
): Promise<PartInfo> {
  checkPartNumber(context, path.number);
  try {
    return await storePart(context, path, write, options);
  } catch (error) {
    // The upload may have ended, and its next part is then refused before the body.
    context.recentUploads.forget(path.id);
    throw error;
  }
}

async function storePart(
  context: ObjectContext,
  path: PartPath,
  write: WritePart,
  options: PartOptions & CustomerKey & WithStandby,
): Promise<PartInfo> {
  const { bucket, upload } = await findOpenUpload(context, path, options, context.recentUploads);
  checkWriter(upload.record, options);
  const key = await openUploadKey(context, upload.record.encryption, options);
  const toStandby = upload.record.isLogged === true ? options.toStandby : undefined;
  return await withSession(
    context,
    placedAs(bucket.record, upload.record),
    async (session, call) => {
      const written = await write(session, { bucket, upload, key, toStandby }, call);
      const { content, bytes, etag, crc64 } = written;
      const kind = upload.record.checksumKind;
      const stored = { ...written, cipher: key && { key, streams: [{ number: path.number, bytes }] } };
      const checksum = kind === undefined ? written.checksum : await checksumOfContent(context, stored, kind, call);
      await toStandby?.finishPart({ ...content, bytes }, call);
      const identity = { uploadId: path.id, bucketId: bucket.record.id, key: path.key, number: path.number };
      const { kv, stamps } = context;
      const { modifiedAtMs } = stamps.next();
      const part: PartRecord = { ...identity, bytes, etag, checksum, crc64, modifiedAtMs, ...content };
      const committing = { ...call, contents: [content] };
      const open = await session.commit(
        (guard) => putPart(kv, { bucket, upload, stamps, part, guard }, call),
        committing,
      );
      context.recentUploads.remember(open);
      return { ...partInfo(part), encryption: encryptionInfo(upload.record.encryption) };
    },
    options,
  );
}

/** Returns the upload's placement, with the class that this had when the upload began. All parts are stored there. */
export function placedAs(bucket: BucketRecord, upload: UploadRecord): Placing {
  // A standby has begun its copy of a cold upload in the ordinary placement, whose quorum may be higher.
  const own = placingsOf(bucket).find((each) => classOf(each) === upload.classId);
  const { classId, copies, writeQuorum } = own ?? placingFor(bucket, upload);
  return { classId: upload.classId ?? classId, copies, writeQuorum };
}

/** Clients of a mirror read the parts of an internal upload, and its completion does not verify them again. */
export function checkWriter(upload: UploadRecord, { isInternal }: Pick<PartOptions, 'isInternal'>): void {
  if (upload.isInternal !== true || isInternal === true) return;
  throw new CopysetError('access.denied', 'The hub has begun this upload, so clients cannot add to it or complete it', {
    details: { what: 'hub' },
  });
}

function checkPartNumber(context: ObjectContext, number: number): void {
  const { maxPartNumber } = context.limits;
  if (Number.isInteger(number) && number >= 1 && number <= maxPartNumber) return;
  throw new CopysetError('request.invalid', `part numbers must be 1 to ${maxPartNumber}`, {
    details: { what: 'part' },
  });
}

/** Pass `recent` only if a commit will expect the upload's record, which may then be outdated. */
export async function findOpenUpload(
  context: ObjectContext,
  path: UploadPath,
  options: CallOptions,
  recent?: RecentUploads,
): Promise<OpenUpload> {
  const bucket = await findBucket(context.kv, path.bucket, options);
  requireSiteOfUploads(bucket.record);
  const known = recent?.find(bucket.record, path);
  return {
    bucket,
    upload: known ?? (await findUpload(context.kv, bucket.record, path.key, { ...options, id: path.id })),
  };
}

export async function abortUpload(context: ObjectContext, path: UploadPath, options: CallOptions): Promise<void> {
  const open = await findOpenUpload(context, path, options);
  await removeUpload(context.kv, { ...open, stamps: context.stamps, check: requireSiteOfUploads }, options);
  await forgetUpload(context, path.id);
}

/**
 * The upload has already ended, and its parts count against no quota, so the client cannot cancel this cleanup. If it
 * fails, the collector deletes the remaining parts. `numbers` saves a read if the caller knows all parts.
 */
export async function forgetUpload(
  { kv, recentUploads }: ObjectContext,
  id: UploadId,
  numbers?: readonly number[],
): Promise<void> {
  recentUploads.forget(id);
  await (numbers === undefined ? removeParts(kv, id) : removeNumberedParts(kv, id, numbers)).catch(throwIfBug);
}

export async function listUploadParts(
  context: ObjectContext,
  path: UploadPath,
  after: number,
  { limit, orFinished, ...options }: CallOptions & { readonly limit: number; readonly orFinished?: boolean },
): Promise<{ readonly upload: UploadInfo; readonly parts: readonly PartInfo[] }> {
  const { kv } = context;
  const bucket = (await findBucket(kv, path.bucket, options)).record;
  // A standby's copies of uploads may be outdated.
  if (isPassive(bucket)) requireSiteOfUploads(bucket);
  const recent = orFinished === true ? context.recentUploads.find(bucket, path) : undefined;
  let upload: UploadRecord;
  try {
    upload = (recent ?? (await findUpload(kv, bucket, path.key, { ...options, id: path.id }))).record;
  } catch (error) {
    const isGone = orFinished === true && isCopysetError(error, 'not_found');
    const finished = isGone ? (await findFinishedUpload(kv, path.id, options))?.upload : undefined;
    if (finished?.bucketId !== bucket.id || finished.key !== path.key) throw error;
    upload = finished;
  }
  const expiration = bucket.lifecycle && uploadExpiration(bucket.lifecycle, upload);
  const parts = await listPartsAfter(kv, path.id, { after, limit }, options);
  return { upload: { ...uploadInfo(upload), expiration }, parts: parts.map(partInfo) };
}
