/** Completes multipart uploads, and answers a repeated completion like the first one. */

import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { eachInSteps, Steps } from '../../base/async/steps.ts';
import { concatBytes, equalBytes, hex } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { startHash } from '../../base/hash/hash.ts';
import type { ChecksumValue } from '../../contracts/s3/checksum.ts';
import { lockLost } from '../catalog/app-locks.ts';
import { findBucket } from '../catalog/buckets.ts';
import { type Found, findReplaceable } from '../catalog/find-version.ts';
import { type BucketRecord, tracksUsage } from '../catalog/records/bucket.ts';
import {
  type Content,
  tombstoneKey,
  type VersionRecord,
  versionCodec,
  versionKey,
} from '../catalog/records/version.ts';
import { isReplica, isReplicated, requireSiteOfUploads, requireWriter } from '../catalog/replicated.ts';
import { ifUsable, reserveId } from '../catalog/reserved-id.ts';
import { stampsPerMs } from '../catalog/stamps.ts';
import { maxAttempts, type Stored, scanRecords, unchanged } from '../catalog/stored.ts';
import {
  findFinishedUpload,
  findUpload,
  finishedUploadPut,
  markCompleting,
  type PartRecord,
  partCharge,
  partCodec,
  partsOf,
  totalPartBytes,
  type UploadRecord,
  uploadCharge,
} from '../catalog/uploads.ts';
import type { Kv } from '../kv/kv.ts';
import { announceWrite } from './announcement.ts';
import { checksumOfParts } from './content/checksums.ts';
import { declaredHash, verifyDeclaredHash, withoutDeclaredHash } from './content/declared-hash.ts';
import { multipartEtag } from './content/etags.ts';
import { entryBytes, walkWithCachedNodes } from './content/manifest.ts';
import { ContentBuilder } from './content/write-content.ts';
import type { WriteSession } from './content/write-session.ts';
import type { ObjectContext } from './context.ts';
import { openContentKey, openUploadKey } from './encryption/content-keys.ts';
import type { CustomerKey } from './encryption/encryption.ts';
import { newObjectInfo } from './info.ts';
import { ListCosts } from './limits/list-costs.ts';
import { checkPreconditions, newVersion, toCondition, tryCommitVersion, withSession } from './objects.ts';
import type { CompletedPart, CompleteOptions, Completion, ObjectHeaders, ObjectInfo, UploadPath } from './store.ts';
import { checkWriter, forgetUpload, placedAs } from './uploads.ts';

/** A completion of this many parts needs little memory, and therefore no permit. */
const fewParts = 100;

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
  const count = completion.parts.length;
  using _permit = count > fewParts ? await context.listPermits?.parts.acquire(count, options) : undefined;
  const request = await digestOf(context, completion, options);
  for (let tries = 0; tries < maxAttempts; tries++) {
    const bucket = await findBucket(context.kv, path.bucket, options);
    const findResult = () => findEarlierResult(context, { path, bucket: bucket.record, request }, options);
    const records = readRecords(context.kv, bucket.record, path, options);
    // These reads share a call to the catalog with the next one. Their failure counts only if there is no result yet.
    records.catch(() => undefined);
    const finished = await findResult();
    if (finished !== undefined) return finished;
    const outcome = await tryCompletion(context, { records, bucket, completion, request }, options).catch(
      async (error: unknown) => {
        // If an equal request has just succeeded, the upload and its parts are gone, and its object fails conditions.
        const mayHaveLost = isCopysetError(error, 'not_found', 'precondition_failed', 'request.too_large', 'busy');
        const info = mayHaveLost ? await findResult() : undefined;
        return info === undefined ? Promise.reject(error) : { info, numbers: undefined };
      },
    );
    // An abort, a new part or another completion came first, so the upload must be read again.
    if (outcome === 'lost-race') continue;
    await forgetUpload(context, path.id, outcome.numbers);
    return outcome.info;
  }
  throw new CopysetError('conflict', `gave up after ${maxAttempts} races for upload ${path.id}`);
}

/** The commits of the completion expect both records, so neither is read again unless it has changed. */
function readRecords(kv: Kv, bucket: BucketRecord, { key, id }: UploadPath, { signal }: CallOptions) {
  return Promise.all([findUpload(kv, bucket, key, { signal, id }), findReplaceable(kv, bucket, key, { signal })]);
}

type Attempt = Pick<CompletionTask, 'bucket' | 'completion' | 'request'> & {
  readonly records: ReturnType<typeof readRecords>;
};

/** `numbers` are those of all parts that the upload had, including the ones that the client has not listed. */
type Outcome = { readonly info: ObjectInfo; readonly numbers: readonly number[] } | 'lost-race';

async function tryCompletion(
  context: ObjectContext,
  { records, bucket, completion, request }: Attempt,
  options: CompleteOptions,
): Promise<Outcome> {
  const { signal } = options;
  requireSiteOfUploads(bucket.record);
  const [open, found] = await records;
  checkWriter(open.record, options);
  const { fence } = open.record;
  // The home of a multi-primary bucket has moved, which ends all locks. The upload cannot follow it.
  if (fence !== undefined && isReplica(bucket.record)) throw lockLost(fence);
  const condition = toCondition(options.condition, fence);
  const { customerKey } = completion;
  if (customerKey !== undefined) await openUploadKey(context, open.record.encryption, { signal, customerKey });
  const write = { key: open.record.key, condition, bytes: 0 };
  if (condition !== undefined) await checkPreconditions(context, bucket.record, write, options);
  const reserveId = options.announce && (await planId(context, bucket.record, found, { signal }));
  const upload = await markCompleting(context.kv, open, { signal, reserveId, bucket: bucket.record });
  return commitCompletion(context, { bucket, upload, found, completion, request }, options);
}

/**
 * Returns the stored parts that the client lists, the numbers of all parts, and the upload's charge against a quota.
 */
async function chooseParts(
  { kv, limits }: ObjectContext,
  upload: UploadRecord,
  { parts: named, bytes: expectedBytes }: Completion,
  { steps, signal }: CallOptions & { readonly steps: Steps },
) {
  if (named.length === 0) throw refusal('part_order', 'completing an upload needs at least one part');
  const byNumber = new Map<number, PartRecord | undefined>(named.map(({ number }) => [number, undefined]));
  let chargedBytes = uploadCharge(upload);
  const numbers: number[] = [];
  for await (const { record } of scanRecords(kv, partCodec, partsOf(upload.id), { signal })) {
    if (steps.isPauseDue()) await steps.pause({ signal });
    chargedBytes += partCharge(record);
    numbers.push(record.number);
    if (byNumber.has(record.number)) byNumber.set(record.number, record);
  }
  const chosen: PartRecord[] = [];
  for (const part of named) {
    if (steps.isPauseDue()) await steps.pause({ signal });
    chosen.push(recordedPart(part, byNumber.get(part.number)));
  }
  checkOrder(chosen);
  checkSizes(chosen, limits.minPartBytes);
  const bytes = totalPartBytes(chosen);
  if (expectedBytes !== undefined && expectedBytes !== bytes) {
    throw refusal('upload_size', `the parts have ${bytes} bytes, not ${expectedBytes}`);
  }
  return { parts: chosen, numbers, chargedBytes };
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

function checksumText(checksum: ChecksumValue | undefined): string | undefined {
  return checksum && `${checksum.kind}:${hex(checksum.digest)}`;
}

/** Returns the function that chooses the version id. It keeps the id of an earlier completion that may still run. */
async function planId({ kv, stamps, limits }: ObjectContext, bucket: BucketRecord, found: Found, options: CallOptions) {
  const target = { bucket, current: found.current?.record };
  const fresh = reserveId(stamps, target);
  // The upload's record keeps the id beyond a restart.
  if (fresh !== undefined) await stamps.reserve(kv, fresh.stamp, options);
  const oldestStamp = (stamps.nowMs() - limits.requestDeadlineMs) * stampsPerMs;
  return ({ reservedId }: UploadRecord) => {
    const earlier = ifUsable(reservedId, target);
    return earlier !== undefined && earlier.stamp > oldestStamp ? earlier : fresh;
  };
}

async function digestOf({ clock }: ObjectContext, { parts, checksum, bytes }: Completion, options: CallOptions) {
  const hash = startHash('sha256').update(JSON.stringify([checksumText(checksum), bytes]));
  const add = (part: CompletedPart) =>
    hash.update(JSON.stringify([part.number, part.etag, checksumText(part.checksum)]));
  await eachInSteps(clock, parts, add, options);
  return Buffer.from(hash.digest('hex'), 'hex');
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
  return (await wasSetAside(kv, bucket, version, options)) ? undefined : newObjectInfo(bucket, version);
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
  readonly found: Found;
  readonly completion: Completion;
  readonly request: Uint8Array;
};

async function commitCompletion(
  context: ObjectContext,
  { bucket, upload, found, completion, request }: CompletionTask,
  options: CompleteOptions,
): Promise<Outcome> {
  const { record } = upload;
  const inSteps = { signal: options.signal, steps: new Steps(context.clock) };
  const { parts, numbers, chargedBytes } = await chooseParts(context, record, completion, inSteps);
  const checksum = await checksumOfParts(record, parts, completion.checksum, inSteps);
  if (inSteps.steps.isPauseDue()) await inSteps.steps.pause(options);
  const etag = multipartEtag(parts.map((part) => part.etag));
  const bytes = totalPartBytes(parts);
  const draft = { ...record, bytes, modifiedAtMs: context.stamps.nowMs() };
  const announced = await announceWrite({ bucket: bucket.record, draft, reservedId: record.reservedId }, options);
  // This takes time in proportion to the object, so the deadline of a write must not apply.
  const headers = await verifiedHeaders(context, record, parts, { ...options, customerKey: completion.customerKey });
  return withSession(
    context,
    placedAs(bucket.record, record),
    async (session, call) => {
      const content = await joinParts(context, session, parts, call);
      const partBytes = parts.map((part) => part.bytes);
      const object = { headers, tags: record.tags, acl: record.acl, lock: record.lock };
      const version = {
        ...newVersion(record.key, object, { content, bytes, etag, checksum }),
        uploadId: tracksUsage(bucket.record) ? record.id : undefined,
        isCold: record.isCold,
        parts: parts.length,
        partBytes,
        partDigests: checksum?.type === 'composite' ? digestsOf(parts) : undefined,
        encryption: record.encryption && { ...record.encryption, partNumbers: parts.map((part) => part.number) },
      };
      await options.toStandby?.finish(version, call);
      const putWith = (committed: VersionRecord) => [
        finishedUploadPut({ upload: record, request, version: committed, wallMs: context.clock.wallMs() }),
      ];
      const condition = toCondition(options.condition, record.fence);
      const commit = {
        session,
        bucket,
        version,
        ...announced,
        condition,
        found,
        endedUploadBytes: chargedBytes,
        expect: [unchanged(upload)],
        delete: [upload.key],
        putWith,
        event: { name: 'ObjectCreated:CompleteMultipartUpload', origin: options.origin } as const,
      };
      // A client that cancelled the commit would leave the parts behind, which then count against no quota.
      throwIfAborted(call.signal);
      const info = await tryCommitVersion(context, commit, {});
      return info === 'lost-race' ? info : { info, numbers };
    },
    options,
  );
}

/** Returns the headers of the object. It gets the hash that the upload declares only if these parts have that hash. */
async function verifiedHeaders(
  context: ObjectContext,
  upload: UploadRecord,
  parts: readonly PartRecord[],
  options: CompleteOptions & CustomerKey,
): Promise<ObjectHeaders> {
  const declared = declaredHash(upload);
  if (declared === undefined || upload.isInternal === true) return upload;
  // A client need not send its key with the completion.
  if (upload.encryption?.kind === 'sse-c' && options.customerKey === undefined) return withoutDeclaredHash(upload);
  const key = await openContentKey(context, upload.encryption, options);
  const pieces = parts.map((part) => ({ content: part, bytes: part.bytes, cipher: key && { key, streams: [part] } }));
  await verifyDeclaredHash(context, declared, pieces, options);
  return upload;
}

async function joinParts(
  context: ObjectContext,
  session: WriteSession,
  parts: readonly PartRecord[],
  options: CallOptions,
): Promise<Content> {
  const hasManifests = parts.some(({ manifest }) => manifest !== undefined);
  using _permit = hasManifests ? await context.listPermits?.manifests.acquire(1, options) : undefined;
  const { maxObjectBlocks } = context.limits;
  const builder = new ContentBuilder(context, session, options);
  const costs = new ListCosts(context.pace, options);
  const steps = new Steps(context.clock);
  const whole = { ...options, from: 0, to: Number.MAX_SAFE_INTEGER };
  let count = 0;
  for (const part of parts) {
    if (steps.isPauseDue()) await steps.pause(options);
    for await (const { ref } of walkWithCachedNodes(context, part, whole)) {
      if (++count > maxObjectBlocks) throw tooManyBlocks(maxObjectBlocks);
      const paying = costs.add(entryBytes);
      if (paying !== undefined) await paying;
      const storing = builder.add(ref);
      if (storing !== undefined) await storing;
    }
  }
  return await builder.finish();
}

function tooManyBlocks(maxBlocks: number): CopysetError {
  const advice = 'Divide it into several objects, or upload it to a bucket with larger blocks';
  return new CopysetError('request.too_large', `The object would have more than ${maxBlocks} blocks. ${advice}`);
}

/** The digests of 10,000 parts with SHA-256. A record can hold them, but not as many with SHA-512. */
const maxPartDigestBytes = 320_000;

function digestsOf(parts: readonly PartRecord[]): Uint8Array | undefined {
  const digests = concatBytes(...parts.flatMap(({ checksum }) => checksum?.digest ?? []));
  return digests.byteLength <= maxPartDigestBytes ? digests : undefined;
}
