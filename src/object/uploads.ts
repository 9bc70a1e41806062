/**
 * Multipart uploads: creates them, stores their parts and completes them.
 */

import type { CallOptions } from '../base/async/abort.ts';
import { concatBytes, equalBytes, utf8 } from '../base/bytes.ts';
import { CopysetError, throwIfBug } from '../base/errors.ts';
import { sha256 } from '../base/hash.ts';
import { newId, type UploadId } from '../base/ids.ts';
import { findBucket } from '../catalog/buckets.ts';
import type { BlockRef } from '../catalog/codec/fields.ts';
import { lockLost, planFences } from '../catalog/fences.ts';
import { uploadExpiration } from '../catalog/lifecycle/rules.ts';
import { putPart, removeUpload } from '../catalog/parts.ts';
import { quotaCheck } from '../catalog/quotas.ts';
import { type BucketRecord, classOf } from '../catalog/records/bucket.ts';
import { type PartRecord, partCodec, partKey } from '../catalog/records/part.ts';
import { tombstoneKey } from '../catalog/records/tombstone.ts';
import type { UploadRecord } from '../catalog/records/upload.ts';
import { type VersionRecord, versionCodec, versionKey } from '../catalog/records/version.ts';
import { isReplica, isReplicated, requireHome, requireWriter } from '../catalog/replicated.ts';
import { maxAttempts, readRecord, type Stored, unchanged } from '../catalog/stored.ts';
import {
  addUpload,
  findFinishedUpload,
  findUpload,
  finishedUploadPut,
  listParts,
  markCompleting,
  removeParts,
  totalPartBytes,
} from '../catalog/uploads.ts';
import type { Kv } from '../kv/kv.ts';
import { checksumText, chooseParts } from './choose-parts.ts';
import { checkChecksumKind, checksumOfContent, checksumOfParts } from './content/checksums.ts';
import { claimedHash, verifyClaimedHash, withoutClaimedHash } from './content/claimed-hash.ts';
import { multipartEtag } from './content/etags.ts';
import { walkContent } from './content/manifest.ts';
import { toContent, type WrittenContent, writeContent } from './content/write-content.ts';
import type { WriteSession } from './content/write-session.ts';
import type { ObjectContext } from './context.ts';
import { chooseEncryption, openContentKey, wrapContentKey } from './encryption/content-keys.ts';
import { type CustomerKey, encryptionInfo, hidesMd5 } from './encryption/encryption.ts';
import { headersOf, objectInfo, partInfo, uploadInfo } from './info.ts';
import { checkKey } from './names.ts';
import { checkLock, checkPreconditions, newVersion, toCondition, tryCommitVersion, withSession } from './objects.ts';
import type {
  Body,
  CompleteOptions,
  Completion,
  NewUpload,
  ObjectHeaders,
  ObjectInfo,
  ObjectPath,
  PartInfo,
  PartOptions,
  UploadInfo,
  UploadPath,
  WriteOptions,
} from './store.ts';
import { cutNewVersion } from './tensors/cut-new-version.ts';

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
    startedAtMs: context.stamps.next().modifiedAtMs,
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
    requireWriter(bucket.record);
    if (request.fence !== undefined) {
      requireHome(bucket.record);
      await planFences(context.kv, bucket.record, [request.fence], options);
    }
    checkLock(context, bucket.record, request);
    const asked = chooseEncryption(bucket.record, request.encryption);
    const encryption = asked && (await wrapContentKey(context, asked, options)).record;
    const record = { ...upload, bucketId: bucket.record.id, classId: classOf(bucket.record), encryption };
    if (await addUpload(context.kv, bucket, record, options)) return upload.id;
  }
  throw new CopysetError('conflict', `bucket ${path.bucket} changed ${maxAttempts} times during one request`);
}

export type PartPath = UploadPath & { readonly number: number };

export function uploadPart(
  context: ObjectContext,
  path: PartPath,
  body: Body,
  options: PartOptions & CustomerKey,
): Promise<PartInfo> {
  const write: WritePart = async (session, { bucket, upload, key }, call) => {
    const checkSize = await partQuotaCheck(context, bucket.record, path, call);
    checkSize?.(body.declaredBytes ?? 0);
    const md5Etags = options.md5Etag === true;
    const etags = { md5Etags, hidesMd5: hidesMd5(upload.record.encryption) && !md5Etags };
    const stream = key && { key, number: path.number };
    const rule = { ...call, ...etags, blockBytes: bucket.record.blockBytes, checkSize, stream };
    const written = await writeContent(context, session, body, rule);
    checkChecksumKind(upload.record, written.checksum);
    return written;
  };
  return recordPart(context, path, write, options);
}

async function partQuotaCheck(
  { kv }: ObjectContext,
  bucket: BucketRecord,
  { id, number }: PartPath,
  options: CallOptions,
): ReturnType<typeof quotaCheck> {
  if (bucket.quotaBytes === undefined) return undefined;
  const replaced = await readRecord(kv, partCodec, partKey(id, number), options);
  return await quotaCheck(kv, bucket, replaced?.record.bytes ?? 0, options);
}

type OpenUpload = { readonly bucket: Stored<BucketRecord>; readonly upload: Stored<UploadRecord> };

/** `key` is the content key of an encrypted upload. */
type WritePart = (
  session: WriteSession,
  open: OpenUpload & { readonly key: Uint8Array | undefined },
  options: CallOptions,
) => Promise<WrittenContent>;

export async function recordPart(
  context: ObjectContext,
  path: PartPath,
  write: WritePart,
  options: PartOptions & CustomerKey,
): Promise<PartInfo> {
  checkPartNumber(context, path.number);
  const { bucket, upload } = await findOpenUpload(context, path, options);
  checkWriter(upload.record, options);
  const key = await openContentKey(context, upload.record.encryption, options);
  return withSession(
    context,
    placedAs(bucket.record, upload.record),
    async (session, call) => {
      const written = await write(session, { bucket, upload, key }, call);
      const { content, bytes, etag } = written;
      const kind = upload.record.checksumKind;
      const stored = { ...written, cipher: key && { key, streams: [{ number: path.number, bytes }] } };
      const checksum = kind === undefined ? written.checksum : await checksumOfContent(context, stored, kind, call);
      const identity = { uploadId: path.id, bucketId: bucket.record.id, key: path.key, number: path.number };
      const { kv, stamps } = context;
      const { modifiedAtMs } = stamps.next();
      const part: PartRecord = { ...identity, bytes, etag, checksum, modifiedAtMs, ...content };
      await session.commit((guard) => putPart(kv, { bucket, upload, stamps, part, guard }, call), call);
      return { ...partInfo(part), encryption: encryptionInfo(upload.record.encryption) };
    },
    options,
  );
}

/**
 * Returns the bucket with the placement class that it had when the upload began. All parts are stored in that class.
 */
export function placedAs(bucket: BucketRecord, { classId = bucket.classId }: UploadRecord): BucketRecord {
  return { ...bucket, classId };
}

/** Clients of a mirror read the parts of an internal upload, and its completion does not verify them again. */
function checkWriter(upload: UploadRecord, { isInternal }: Pick<PartOptions, 'isInternal'>): void {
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

export async function findOpenUpload(
  context: ObjectContext,
  path: UploadPath,
  options: CallOptions,
): Promise<OpenUpload> {
  const bucket = await findBucket(context.kv, path.bucket, options);
  return { bucket, upload: await findUpload(context.kv, bucket.record, path.key, { ...options, id: path.id }) };
}

export async function abortUpload(context: ObjectContext, path: UploadPath, options: CallOptions): Promise<void> {
  const open = await findOpenUpload(context, path, options);
  await removeUpload(context.kv, { ...open, stamps: context.stamps }, options);
  await forgetParts(context, path, options);
}

/** The upload has already ended; if this cleanup fails, the collector deletes the remaining parts. */
async function forgetParts({ kv }: ObjectContext, { id }: UploadPath, options: CallOptions): Promise<void> {
  try {
    await removeParts(kv, id, options);
  } catch (error) {
    throwIfBug(error);
  }
}

export async function listUploadParts(
  context: ObjectContext,
  path: UploadPath,
  after: number,
  options: CallOptions & { readonly limit: number },
): Promise<{ readonly upload: UploadInfo; readonly parts: readonly PartInfo[] }> {
  const { upload, bucket } = await findOpenUpload(context, path, options);
  const { lifecycle } = bucket.record;
  const expiration = lifecycle && uploadExpiration(lifecycle, upload.record);
  const parts = (await listParts(context.kv, path.id, options)).filter(({ number }) => number > after);
  return { upload: { ...uploadInfo(upload.record), expiration }, parts: parts.slice(0, options.limit).map(partInfo) };
}

/**
 * Completes an upload with a single commit, which joins the parts' block references and expects the upload to be
 * unchanged. If a completion races with an abort or a new part, only one of them therefore succeeds. Repeating the same
 * request within a day returns the same result.
 */
export async function completeUpload(
  context: ObjectContext,
  path: UploadPath,
  completion: Completion,
  options: CompleteOptions,
): Promise<ObjectInfo> {
  const request = digestOf(completion);
  for (let tries = 0; tries < maxAttempts; tries++) {
    const bucket = await findBucket(context.kv, path.bucket, options);
    const finished = await findEarlierResult(context, { path, bucket: bucket.record, request }, options);
    if (finished !== undefined) return finished;
    const open = await findUpload(context.kv, bucket.record, path.key, { ...options, id: path.id });
    checkWriter(open.record, options);
    const { fence } = open.record;
    // The home has moved, which ends all locks. The upload cannot follow it.
    if (fence !== undefined && isReplica(bucket.record)) throw lockLost(fence);
    const condition = toCondition(options.condition, fence);
    const { customerKey } = completion;
    if (customerKey !== undefined) await openContentKey(context, open.record.encryption, { ...options, customerKey });
    const write = { key: path.key, condition, bytes: undefined };
    if (condition !== undefined) await checkPreconditions(context, bucket.record, write, options);
    const upload = await markCompleting(context.kv, open, options);
    const isRepeated = open.record.isCompleting;
    const outcome = await commitCompletion(context, { bucket, upload, completion, request, isRepeated }, options);
    // An abort, a new part or another completion came first, so the upload must be read again.
    if (outcome === 'lost-race') continue;
    await forgetParts(context, path, {});
    return outcome;
  }
  throw new CopysetError('conflict', `gave up after ${maxAttempts} races for upload ${path.id}`);
}

function digestOf({ parts, checksum, bytes }: Completion): Uint8Array {
  const named = parts.map((part) => [part.number, part.etag, checksumText(part.checksum)]);
  return sha256(utf8(JSON.stringify([named, checksumText(checksum), bytes])));
}

type CompletionQuery = { readonly path: UploadPath; readonly bucket: BucketRecord; readonly request: Uint8Array };

async function findEarlierResult(
  { kv }: ObjectContext,
  { path, bucket, request }: CompletionQuery,
  options: CallOptions,
): Promise<ObjectInfo | undefined> {
  const finished = await findFinishedUpload(kv, path.id, options);
  const isThis = finished?.bucketId === bucket.id && finished.key === path.key && equalBytes(finished.request, request);
  if (finished === undefined || !isThis) return undefined;
  const version = versionCodec.decode(finished.version);
  return (await wasSetAside(kv, bucket, version, options)) ? undefined : objectInfo(bucket, version);
}

/** After a failover, a version that is neither stored nor removed was left behind, and must not be acknowledged. */
async function wasSetAside(kv: Kv, bucket: BucketRecord, version: VersionRecord, options: CallOptions) {
  if (!isReplicated(bucket) || bucket.sites.epoch === version.homeEpoch) return false;
  requireWriter(bucket);
  if ((await kv.get(versionKey(bucket.id, version), options)) !== undefined) return false;
  return (await kv.get(tombstoneKey(bucket.id, version), options)) === undefined;
}

type CompletionTask = {
  readonly bucket: Stored<BucketRecord>;
  readonly upload: Stored<UploadRecord>;
  readonly completion: Completion;
  readonly request: Uint8Array;
  readonly isRepeated: boolean | undefined;
};

async function commitCompletion(
  context: ObjectContext,
  { bucket, upload, completion, request, isRepeated }: CompletionTask,
  options: WriteOptions,
): Promise<ObjectInfo | 'lost-race'> {
  const { record } = upload;
  const recorded = await listParts(context.kv, record.id, options);
  const parts = chooseParts(context, recorded, completion);
  const checksum = await checksumOfParts(record, parts, completion.checksum);
  const etag = multipartEtag(parts.map((part) => part.etag));
  // This takes time in proportion to the object, so the deadline of a write must not apply.
  const headers = await verifiedHeaders(context, record, parts, { ...options, customerKey: completion.customerKey });
  return withSession(
    context,
    placedAs(bucket.record, record),
    async (session, call) => {
      const { maxInlineBlocks } = context.limits;
      const content = await toContent(session, await joinParts(context, parts, call), { ...call, maxInlineBlocks });
      const partBytes = parts.map((part) => part.bytes);
      const bytes = totalPartBytes(parts);
      const object = { headers, tags: record.tags, acl: record.acl, lock: record.lock };
      const version = {
        ...newVersion(record.key, object, { content, bytes, etag, checksum }),
        parts: parts.length,
        partBytes,
        partDigests: checksum?.type === 'composite' ? digestsOf(parts) : undefined,
        encryption: record.encryption && { ...record.encryption, partNumbers: parts.map((part) => part.number) },
      };
      const prepared = await cutNewVersion(context, { session, bucket, version, isRepeated }, call);
      await options.toStandby?.finish(prepared.version, call);
      const putWith = (committed: VersionRecord) => [
        ...(prepared.putWith?.(committed) ?? []),
        finishedUploadPut(toFinishedUpload(context, { record, request, committed })),
      ];
      const condition = toCondition(options.condition, record.fence);
      const commit = {
        session,
        bucket,
        version: prepared.version,
        condition,
        endedPartBytes: totalPartBytes(recorded),
        expect: [unchanged(upload)],
        delete: [upload.key],
        putWith,
        event: { name: 'ObjectCreated:CompleteMultipartUpload', origin: options.origin } as const,
      };
      return tryCommitVersion(context, commit, call);
    },
    options,
  );
}

/** Returns the headers of the object. It gets the hash that the upload claims only if these parts have that hash. */
async function verifiedHeaders(
  context: ObjectContext,
  upload: UploadRecord,
  parts: readonly PartRecord[],
  options: CallOptions & CustomerKey,
): Promise<ObjectHeaders> {
  const claimed = claimedHash(upload);
  if (claimed === undefined || upload.isInternal === true) return upload;
  // A client need not send its key with the completion.
  if (upload.encryption?.kind === 'sse-c' && options.customerKey === undefined) return withoutClaimedHash(upload);
  const key = await openContentKey(context, upload.encryption, options);
  const pieces = parts.map((part) => ({ content: part, bytes: part.bytes, cipher: key && { key, streams: [part] } }));
  await verifyClaimedHash(context, claimed, pieces, options);
  return upload;
}

async function joinParts(
  context: ObjectContext,
  parts: readonly PartRecord[],
  options: CallOptions,
): Promise<BlockRef[]> {
  const refs: BlockRef[] = [];
  for (const part of parts) {
    for await (const { ref } of walkContent(context.blocks, part, options)) refs.push(ref);
  }
  return refs;
}

type CommittedCompletion = {
  readonly record: UploadRecord;
  readonly request: Uint8Array;
  readonly committed: VersionRecord;
};

function toFinishedUpload({ clock }: ObjectContext, { record, request, committed }: CommittedCompletion) {
  const version = versionCodec.encode({ ...committed, blocks: [], manifest: undefined, manifestDepth: undefined });
  const { id: uploadId, bucketId, key } = record;
  return { uploadId, bucketId, key, finishedAtMs: Math.floor(clock.wallMs()), request, version };
}

function digestsOf(parts: readonly PartRecord[]): Uint8Array {
  return concatBytes(...parts.flatMap(({ checksum }) => checksum?.digest ?? []));
}
