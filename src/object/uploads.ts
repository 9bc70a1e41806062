/**
 * Multipart uploads: creates them, stores their parts and completes them.
 */

import type { CallOptions } from '../base/async/abort.ts';
import { concatBytes, equalBytes, hex, utf8 } from '../base/bytes.ts';
import type { ChecksumValue } from '../base/checksum.ts';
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
import { checkChecksumKind, checksumOfContent, checksumOfParts } from './content/checksums.ts';
import { multipartEtag } from './content/etags.ts';
import { walkContent } from './content/manifest.ts';
import { toContent, type WrittenContent, writeContent } from './content/write-content.ts';
import type { WriteSession } from './content/write-session.ts';
import type { ObjectContext } from './context.ts';
import { headersOf, objectInfo, partInfo, uploadInfo } from './info.ts';
import { checkKey } from './names.ts';
import { checkLock, checkPreconditions, newVersion, toCondition, tryCommitVersion, withSession } from './objects.ts';
import type {
  Body,
  CompletedPart,
  Completion,
  NewUpload,
  ObjectInfo,
  ObjectPath,
  PartInfo,
  PartOptions,
  UploadInfo,
  UploadPath,
  WriteOptions,
} from './store.ts';

export async function createUpload(
  context: ObjectContext,
  path: ObjectPath,
  request: NewUpload,
  options: CallOptions,
): Promise<UploadId> {
  checkKey(path.key);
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
  };
  for (let tries = 0; tries < maxAttempts; tries++) {
    const bucket = await findBucket(context.kv, path.bucket, options);
    requireWriter(bucket.record);
    if (request.fence !== undefined) {
      requireHome(bucket.record);
      await planFences(context.kv, bucket.record, [request.fence], options);
    }
    checkLock(context, bucket.record, request);
    const record = { ...upload, bucketId: bucket.record.id, classId: classOf(bucket.record) };
    if (await addUpload(context.kv, bucket, record, options)) return upload.id;
  }
  throw new CopysetError('conflict', `bucket ${path.bucket} changed ${maxAttempts} times during one request`);
}

export type PartPath = UploadPath & { readonly number: number };

export function uploadPart(
  context: ObjectContext,
  path: PartPath,
  body: Body,
  options: PartOptions,
): Promise<PartInfo> {
  const write: WritePart = async (session, { bucket, upload }, call) => {
    const checkSize = await partQuotaCheck(context, bucket.record, path, call);
    checkSize?.(body.declaredBytes ?? 0);
    const rule = { ...call, blockBytes: bucket.record.blockBytes, md5Etags: options.md5Etag === true, checkSize };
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

type WritePart = (session: WriteSession, open: OpenUpload, options: CallOptions) => Promise<WrittenContent>;

export async function recordPart(
  context: ObjectContext,
  path: PartPath,
  write: WritePart,
  options: CallOptions,
): Promise<PartInfo> {
  checkPartNumber(context, path.number);
  const { bucket, upload } = await findOpenUpload(context, path, options);
  return withSession(
    context,
    placedAs(bucket.record, upload.record),
    async (session, call) => {
      const written = await write(session, { bucket, upload }, call);
      const { content, bytes, etag } = written;
      const kind = upload.record.checksumKind;
      const checksum = kind === undefined ? written.checksum : await checksumOfContent(context, written, kind, call);
      const identity = { uploadId: path.id, bucketId: bucket.record.id, key: path.key, number: path.number };
      const { kv, stamps } = context;
      const { modifiedAtMs } = stamps.next();
      const part: PartRecord = { ...identity, bytes, etag, checksum, modifiedAtMs, ...content };
      await session.commit((guard, put) => putPart(kv, { bucket, upload, stamps, part, guard, put }, call), call);
      return partInfo(part);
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
  options: WriteOptions,
): Promise<ObjectInfo> {
  const request = digestOf(completion);
  for (let tries = 0; tries < maxAttempts; tries++) {
    const bucket = await findBucket(context.kv, path.bucket, options);
    const finished = await findEarlierResult(context, { path, bucket: bucket.record, request }, options);
    if (finished !== undefined) return finished;
    const open = await findUpload(context.kv, bucket.record, path.key, { ...options, id: path.id });
    const { fence } = open.record;
    // The home has moved, which ends all locks. The upload cannot follow it.
    if (fence !== undefined && isReplica(bucket.record)) throw lockLost(fence);
    const condition = toCondition(options.condition, fence);
    const write = { key: path.key, condition, bytes: undefined };
    if (condition !== undefined) await checkPreconditions(context, bucket.record, write, options);
    const upload = await markCompleting(context.kv, open, options);
    const outcome = await commitCompletion(context, { bucket, upload, completion, request }, options);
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

function checksumText(checksum: ChecksumValue | undefined): string | undefined {
  return checksum && `${checksum.kind}:${hex(checksum.digest)}`;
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
};

async function commitCompletion(
  context: ObjectContext,
  { bucket, upload, completion, request }: CompletionTask,
  options: WriteOptions,
): Promise<ObjectInfo | 'lost-race'> {
  const { record } = upload;
  const recorded = await listParts(context.kv, record.id, options);
  const parts = chooseParts(context, recorded, completion);
  const checksum = await checksumOfParts(record, parts, completion.checksum);
  const etag = multipartEtag(parts.map((part) => part.etag));
  return withSession(
    context,
    placedAs(bucket.record, record),
    async (session, call) => {
      const { maxInlineBlocks } = context.limits;
      const content = await toContent(session, await joinParts(context, parts, call), { ...call, maxInlineBlocks });
      const partBytes = parts.map((part) => part.bytes);
      const bytes = totalPartBytes(parts);
      const object = { headers: record, tags: record.tags, acl: record.acl, lock: record.lock };
      const version = {
        ...newVersion(record.key, object, { content, bytes, etag, checksum }),
        parts: parts.length,
        partBytes,
        partDigests: checksum?.type === 'composite' ? digestsOf(parts) : undefined,
      };
      const putWith = (committed: VersionRecord) => [
        finishedUploadPut(toFinishedUpload(context, { record, request, committed })),
      ];
      const condition = toCondition(options.condition, record.fence);
      const commit = {
        session,
        bucket,
        version,
        condition,
        endedPartBytes: totalPartBytes(recorded),
        expect: [unchanged(upload)],
        delete: [upload.key],
        putWith,
      };
      return tryCommitVersion(context, commit, call);
    },
    options,
  );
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

/** Returns the stored parts that the client lists. */
function chooseParts(
  { limits }: Pick<ObjectContext, 'limits'>,
  recorded: readonly PartRecord[],
  { parts: named, bytes: expectedBytes }: Completion,
): PartRecord[] {
  if (named.length === 0) throw refusal('part_order', 'completing an upload needs at least one part');
  const byNumber = new Map(recorded.map((part) => [part.number, part]));
  const chosen = named.map((part) => recordedPart(part, byNumber.get(part.number)));
  checkOrder(chosen);
  checkSizes(chosen, limits.minPartBytes);
  const bytes = totalPartBytes(chosen);
  if (expectedBytes !== undefined && expectedBytes !== bytes) {
    throw refusal('upload_size', `the parts have ${bytes} bytes, not ${expectedBytes}`);
  }
  return chosen;
}

function recordedPart({ number, etag, checksum }: CompletedPart, part: PartRecord | undefined): PartRecord {
  const isRight = checksum === undefined || checksumText(checksum) === checksumText(part?.checksum);
  if (part !== undefined && part.etag === etag && isRight) return part;
  throw new CopysetError('not_found', `part ${number} with this ETag and checksum was not uploaded`, {
    details: { what: 'part' },
  });
}

function checkOrder(parts: readonly PartRecord[]): void {
  const unordered = parts.find((part, at) => part.number <= (parts[at - 1]?.number ?? 0));
  if (unordered !== undefined) throw refusal('part_order', `part ${unordered.number} is not in ascending order`);
}

function checkSizes(parts: readonly PartRecord[], minPartBytes: number): void {
  const small = parts.slice(0, -1).find((part) => part.bytes < minPartBytes);
  if (small === undefined) return;
  throw refusal('part_size', `part ${small.number} has ${small.bytes} bytes; all but the last need ${minPartBytes}`);
}

function refusal(what: string, message: string): CopysetError {
  return new CopysetError('request.invalid', message, { details: { what } });
}
