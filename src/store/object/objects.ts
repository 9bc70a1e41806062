/** Operations on objects: put, get, head, delete and tags. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { checkKey } from '../../contracts/s3/names.ts';
import { type Fence, planFences } from '../catalog/app-locks.ts';
import { grantedCold, type Placing, placingFor } from '../catalog/bucket-classes.ts';
import { type BucketCall, findBucket } from '../catalog/buckets.ts';
import { counted, versionCharge } from '../catalog/charges.ts';
import { changeEvent, putEvent } from '../catalog/events.ts';
import {
  type Found,
  findCurrent,
  findReplaceable,
  findVersion,
  keepsVersions,
  stillCurrent,
} from '../catalog/find-version.ts';
import { refusePartialFork } from '../catalog/forks.ts';
import { checkNewLock } from '../catalog/object-lock.ts';
import { quotaCheck, type SizeLimit } from '../catalog/quotas.ts';
import { type BucketRecord, classOf } from '../catalog/records/bucket.ts';
import { type VersionRecord, versionsOf } from '../catalog/records/version.ts';
import { isReplicated } from '../catalog/replicated.ts';
import { versionIdOf } from '../catalog/stamps.ts';
import { maxAttempts, type Scanned, type Stored, unchanged } from '../catalog/stored.ts';
import {
  type Condition,
  changeVersion,
  type NewVersion,
  type PutVersion,
  putVersion,
  removeVersion,
  requireSiteFor,
} from '../catalog/versions.ts';
import type { Expectation } from '../kv/kv.ts';
import { withContentId } from './content/content-id.ts';
import { declaredHash, verifyDeclaredHash } from './content/declared-hash.ts';
import { allowsDefaultChecksum } from './content/default-checksum.ts';
import { type WrittenContent, writeContent } from './content/write-content.ts';
import { WriteSession } from './content/write-session.ts';
import { ContentReader } from './content-reader.ts';
import type { ObjectContext } from './context.ts';
import { chooseEncryption, openContentKey, wrapContentKey } from './encryption/content-keys.ts';
import { type CustomerKey, hidesMd5 } from './encryption/encryption.ts';
import { haveSameTags, headersOf, newObjectInfo, objectInfo, resolveReadRange } from './info.ts';
import { withExpiration } from './lifecycle-info.ts';
import { findReplication } from './replication-info.ts';
import { type WithStandby, writeDeadline } from './standby-transfer.ts';
import type {
  AnyBody,
  BypassOptions,
  Deletion,
  NewObject,
  ObjectChange,
  ObjectInfo,
  ObjectPath,
  ObjectReader,
  PutOptions,
  ReadRange,
  VersionOptions,
  WriteCondition,
  WriteOptions,
} from './store.ts';

/** Runs a write request with a timeout and a write session. The session is ended even if the request fails. */
export async function withSession<T>(
  context: ObjectContext,
  placing: Placing,
  work: (session: WriteSession, options: CallOptions) => Promise<T>,
  options: CallOptions & WithStandby,
): Promise<T> {
  using limit = writeDeadline(context.clock, context.limits.requestDeadlineMs, options, context.pace);
  const session = new WriteSession(context, { classId: classOf(placing), quorum: placing.writeQuorum });
  try {
    return await work(session, { signal: limit.signal });
  } finally {
    session.end();
  }
}

/** `expect` is a further condition of the write, about other records. If it fails, so does the write, like If-Match. */
export async function putObject(
  context: ObjectContext,
  path: ObjectPath,
  object: NewObject & { readonly body: AnyBody },
  options: PutOptions,
  expect: readonly Expectation[] = [],
): Promise<ObjectInfo> {
  const { key } = path;
  checkKey(key);
  const bucket = await findBucket(context.kv, path.bucket, options);
  const condition = toCondition(options.condition);
  requireSiteFor(bucket.record, condition);
  checkLock(context, bucket.record, object);
  const bytes = object.body.declaredBytes;
  const found = checkPreconditions(context, bucket.record, { key, condition, bytes }, options);
  // Without a condition or a quota, the current version is needed only for the commit, so it is read while the body
  // arrives.
  found.catch(() => undefined);
  if (condition !== undefined || bucket.record.quotaBytes !== undefined) await found;
  const isCold = grantedCold(bucket.record, object.isCold);
  return await withSession(
    context,
    placingFor(bucket.record, { isCold }),
    async (session, call) => {
      const { blockBytes, md5Etags } = bucket.record;
      const quota = bucket.record.quotaBytes === undefined ? undefined : (await found).quota;
      const encryption = chooseEncryption(bucket.record, object.encryption);
      const secret = encryption && (await wrapContentKey(context, encryption, call));
      const needsMd5 = options.md5Etag === true;
      const etags = { md5Etags: md5Etags || needsMd5, hidesMd5: hidesMd5(encryption) && !needsMd5 };
      const stream = secret && { key: secret.key, number: 0 };
      const written = await writeContent(context, session, object.body, {
        ...call,
        ...etags,
        blockBytes,
        quota,
        stream,
        cutsTensors: stream === undefined,
        toStandby: options.toStandby,
        computesCrc64: options.addsChecksum === true && allowsDefaultChecksum(bucket.record, encryption),
      });
      const declared = options.isInternal === true ? undefined : declaredHash(object.headers);
      if (declared !== undefined) {
        const cipher = stream && { key: stream.key, streams: [{ number: stream.number, bytes: written.bytes }] };
        await verifyDeclaredHash(context, declared, [{ ...written, cipher }], call);
      }
      const version = { ...newVersion(key, object, written), isCold, ...(secret && { encryption: secret.record }) };
      await options.toStandby?.finish(version, call);
      const commit = {
        session,
        bucket,
        version,
        condition,
        expect,
        found: await found,
        event: putEvent(options.origin),
      };
      const info = await tryCommitVersion(context, commit, call);
      if (info === 'lost-race') throw preconditionFailed('If-Match');
      return info;
    },
    options,
  );
}

/** Throws if the bucket cannot give a new object the lock that is requested for it. */
export function checkLock({ stamps }: ObjectContext, bucket: BucketRecord, { lock }: Pick<NewObject, 'lock'>): void {
  if (lock !== undefined) checkNewLock(bucket, lock, stamps.passedMs());
}

export function newVersion(key: string, { headers, tags, acl, lock }: NewObject, written: WrittenContent): NewVersion {
  return {
    ...headersOf(headers),
    key,
    homeEpoch: 0,
    isDeleteMarker: false,
    bytes: written.bytes,
    etag: written.etag,
    checksum: written.checksum ?? (written.crc64 && { kind: 'crc64nvme', type: 'whole', digest: written.crc64 }),
    ...written.content,
    ...(tags === undefined || Object.keys(tags).length === 0 ? {} : { tags }),
    ...(acl === undefined ? {} : { acl }),
    lock,
  };
}

type VersionCommit = Omit<PutVersion, 'guard' | 'stamps' | 'put'> & { readonly session: WriteSession };

/**
 * Commits the version, first copying its blocks to their new copysets if the layout has changed. Returns `lost-race` if
 * one of the commit's own expectations fails.
 */
export async function tryCommitVersion(
  context: ObjectContext,
  commit: VersionCommit,
  options: CallOptions,
): Promise<ObjectInfo | 'lost-race'> {
  const { session, ...request } = commit;
  const version = withContentId(request.version);
  const attempt = async (guard: PutVersion['guard']) => {
    const { kv, stamps } = context;
    const outcome = await putVersion(kv, { ...request, version, stamps, guard }, options);
    return outcome.kind === 'committed' ? newObjectInfo(outcome.bucket, outcome.version) : outcome.kind;
  };
  return await session.commit(attempt, { signal: options.signal, contents: [version] });
}

export type FoundObject = { readonly bucket: Stored<BucketRecord>; readonly version: Scanned<VersionRecord> };

/** Finds the requested version of an object, or the current version if none was requested. */
export async function findObject(
  context: ObjectContext,
  path: ObjectPath,
  options: VersionOptions & BucketCall,
): Promise<FoundObject> {
  const { versionId, acls } = options;
  checkKey(path.key);
  const bucket = await findBucket(context.kv, path.bucket, options);
  refusePartialFork(bucket.record);
  const version =
    versionId === undefined
      ? (await findCurrent(context.kv, bucket.record, path.key, options)).current
      : await findVersion(context.kv, bucket.record, path.key, { ...options, versionId });
  const isMissing = version === undefined || version.record.isDeleteMarker;
  const isHidden = isMissing ? versionId !== undefined : acls?.includes(version.record.acl ?? 'private') === false;
  if (acls !== undefined && isHidden)
    throw new CopysetError('access.denied', 'the ACL of the object does not allow this, or there is no such version', {
      details: { what: 'acl' },
    });
  if (isMissing) throw noObject(version?.record, options);
  if (options.expectedTags !== undefined && !haveSameTags(version.record.tags, options.expectedTags))
    throw new CopysetError('busy', 'the tags of the object have changed since the request was authorized');
  return { bucket, version };
}

/** Describes a version. A `null` version that was requested by its real id has that id in the result. */
export function foundInfo({ bucket, version }: FoundObject, { versionId }: VersionOptions): ObjectInfo {
  const info = objectInfo(bucket.record, version.record);
  if (versionId === undefined) return withExpiration(info, bucket.record, version.record);
  return isRealId(versionId) && version.record.isNull ? { ...info, versionId } : info;
}

function isRealId(versionId: string | undefined): boolean {
  return versionId !== undefined && versionId !== 'null';
}

/** Returns the expectations that make a commit fail unless this version is still the current one. */
export function objectStillCurrent({ bucket, version }: FoundObject): readonly Expectation[] {
  const versions = versionsOf(bucket.record.id, version.record.key);
  return [unchanged(bucket), ...stillCurrent(bucket.record, { versions, current: version })];
}

function noObject(marker: VersionRecord | undefined, { versionId }: VersionOptions): CopysetError {
  const isNamed = versionId !== undefined;
  const what = isNamed ? (marker === undefined ? 'version' : 'delete_marker') : 'object';
  const about = marker === undefined ? {} : { deleteMarker: true, versionId: versionId ?? versionIdOf(marker) };
  const message = isNamed ? 'there is no such version of the object' : 'there is no such object';
  return new CopysetError('not_found', message, { details: { what, ...about } });
}

export async function getObject(
  context: ObjectContext,
  path: ObjectPath,
  options: VersionOptions & CustomerKey & { readonly range?: ReadRange | undefined },
): Promise<ObjectReader> {
  const { bucket, version } = await findObject(context, path, options);
  const info = isReplicated(bucket.record)
    ? await replicatedInfo(context, { bucket, version }, options)
    : foundInfo({ bucket, version }, options);
  const { record } = version;
  const isPlain = record.encryption === undefined && options.customerKey === undefined;
  const key = isPlain ? undefined : await openContentKey(context, record.encryption, options);
  const reader = { info, range: resolveReadRange(options.range, info), record, signal: options.signal };
  return new ContentReader(context, path, { ...reader, recordKey: version.key, key });
}

export async function headObject(
  context: ObjectContext,
  path: ObjectPath,
  options: VersionOptions & CustomerKey,
): Promise<ObjectInfo> {
  const { bucket, version } = await findObject(context, path, options);
  if (options.customerKey !== undefined) await openContentKey(context, version.record.encryption, options);
  if (isReplicated(bucket.record)) return replicatedInfo(context, { bucket, version }, options);
  return foundInfo({ bucket, version }, options);
}

async function replicatedInfo(
  { kv }: ObjectContext,
  { bucket, version }: FoundObject,
  options: VersionOptions,
): Promise<ObjectInfo> {
  const replication = await findReplication(kv, bucket.record, version, options);
  return { ...foundInfo({ bucket, version }, options), replication };
}

export async function deleteObject(
  context: ObjectContext,
  path: ObjectPath,
  options: WriteOptions & BypassOptions,
): Promise<Deletion> {
  checkKey(path.key);
  const { signal, versionId, condition, bypassesGovernance, origin } = options;
  const found = await findBucket(context.kv, path.bucket, options);
  const request = {
    signal,
    versionId,
    origin,
    bypassesGovernance,
    condition: toCondition(condition),
    stamps: context.stamps,
  };
  const { bucket, version } = await removeVersion(context.kv, found, path.key, request);
  const hasId = keepsVersions(bucket) || (isRealId(versionId) && version !== undefined);
  if (!hasId) return { versionId: undefined, isDeleteMarker: false };
  return {
    versionId: versionId ?? (version && versionIdOf(version)),
    isDeleteMarker: version?.isDeleteMarker ?? false,
  };
}

export async function changeObject(
  context: ObjectContext,
  path: ObjectPath,
  change: ObjectChange,
  options: BypassOptions,
): Promise<ObjectInfo> {
  const { kv, stamps } = context;
  for (let tries = 0; tries < maxAttempts; tries++) {
    const found = await findObject(context, path, options);
    const expect = options.versionId === undefined ? objectStillCurrent(found) : [];
    const { bypassesGovernance } = options;
    const lock = change.lock && { ...change.lock, bypassesGovernance, nowMs: context.stamps.passedMs() };
    const event = changeEvent(found.version.record, change, options.origin);
    const changed = await changeVersion(kv, found.version, {
      signal: options.signal,
      bucket: found.bucket,
      change: { ...change, lock },
      expect,
      stamps,
      event,
    });
    if (changed !== undefined) return foundInfo({ ...found, version: { ...found.version, record: changed } }, options);
  }
  throw new CopysetError('conflict', `gave up after ${maxAttempts} races for ${path.key}`);
}

/**
 * Converts the conditional headers of a write into a check of the current object (RFC 9110, section 13). The check runs
 * before the body is received, to reject the write early, and again in the commit, where the result is final. As in S3,
 * If-Match on a missing object fails with `not_found`. `ofUpload` is the fence with which an upload began.
 */
export function toCondition(condition: WriteCondition | undefined, ofUpload?: Fence): Condition | undefined {
  if (condition === undefined && ofUpload === undefined) return undefined;
  const { ifMatch, ifNoneMatch, fence } = condition ?? {};
  const check = (current: VersionRecord | undefined) => {
    if (ifMatch !== undefined && current === undefined) {
      throw new CopysetError('not_found', 'If-Match needs an existing object', {
        details: { what: 'object' },
      });
    }
    const { etag } = current ?? {};
    if (ifMatch !== undefined && !matches(ifMatch, etag)) throw preconditionFailed('If-Match');
    if (ifNoneMatch !== undefined && matches(ifNoneMatch, etag)) throw preconditionFailed('If-None-Match');
  };
  return Object.assign(check, { fences: [fence, ofUpload].filter((each) => each !== undefined) });
}

function preconditionFailed(condition: string): CopysetError {
  return new CopysetError('precondition_failed', 'the current object does not meet the condition', {
    details: { condition },
  });
}

function matches(etags: readonly string[] | '*', etag: string | undefined): boolean {
  return etag !== undefined && (etags === '*' || etags.includes(etag));
}

type PlannedWrite = {
  readonly key: string;
  readonly condition: Condition | undefined;
  /** The size of the new object, if it is known. */
  readonly bytes: number | undefined;
};

/**
 * Runs before a body is received, and rejects a write that cannot succeed. Resolves with the current version. If the
 * bucket has a quota, the result also has `quota`, which enforces the quota on a body of unknown size.
 */
export async function checkPreconditions(
  { kv, stamps }: ObjectContext,
  bucket: BucketRecord,
  { key, condition, bytes }: PlannedWrite,
  options: CallOptions,
): Promise<Found & { readonly quota?: SizeLimit | undefined }> {
  if (condition?.fences?.length) {
    requireSiteFor(bucket, condition);
    await planFences(kv, bucket, condition.fences, options);
  }
  const found = await findReplaceable(kv, bucket, key, options);
  const current = found.current?.record;
  condition?.(current?.isDeleteMarker === true ? undefined : current);
  if (bucket.quotaBytes === undefined) return found;
  const replaced = bucket.versioning === 'enabled' ? undefined : current && counted(current);
  const replacedBytes =
    replaced === undefined ? 0 : versionCharge(replaced) + (replaced.contentId ? replaced.bytes : 0);
  return { ...found, quota: await quotaCheck(kv, bucket, { bytes, replacedBytes, stamps }, options) };
}
