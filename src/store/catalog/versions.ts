/**
 * Adds, changes and removes the versions of objects. A version becomes visible in one commit. That commit fails if the
 * bucket or the layout of its blocks has changed since they were read, or if the version that was current then is no
 * longer current. The bucket decides which older versions are kept: none if it never had versioning, all if versioning
 * is enabled, all but the `null` version if it is suspended. plan-versions.ts applies the rules for locks, quotas,
 * tombstones and events.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import { becauseOf } from '../../base/error-subcodes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { WriteOrigin } from '../../contracts/s3/notifications.ts';
import type { VersionLock } from '../../contracts/s3/object-lock.ts';
import type { Expectation, Kv, Put } from '../kv/kv.ts';
import { type Fence, planFences } from './app-locks.ts';
import { ownClassesOf } from './bucket-classes.ts';
import { reloadBucket } from './buckets.ts';
import { type EventCause, removalEvent } from './events.ts';
import {
  type Found,
  findCurrent,
  findNullVersions,
  findVersion,
  hiddenByConflict,
  keepsVersions,
  maxFoundNulls,
  maxNullStampAfter,
  stillCurrent,
} from './find-version.ts';
import { refuseFrozenFork } from './forks.ts';
import { changedLock, type LockCheck, lockOfNew, removesOnlyAtHome } from './object-lock.ts';
import { adding, planRewrite, planVersions, removing, replacing, type VersionPlan } from './plan-versions.ts';
import { endPause, isQuotaError } from './quotas.ts';
import type { BucketRecord } from './records/bucket.ts';
import { epochKey } from './records/layout-entry.ts';
import { movePut, queuedMoveKey } from './records/move.ts';
import { bucketOfVersion, type Content, tombstoneKey, type VersionRecord } from './records/version.ts';
import { isReplicated, requireHome, requireWriter } from './replicated.ts';
import { ifUsable, type ReservedId } from './reserved-id.ts';
import type { Stamp, Stamps } from './stamps.ts';
import { absent, maxAttempts, type Stored, unchanged, withoutRepeats } from './stored.ts';

/** The layout epoch that the placement of the blocks is based on. */
export type PlacementGuard = { readonly classId: number; readonly epoch: Uint8Array };

/** Expects that the layout has not changed since the blocks were placed. */
export function stillPlaced({ classId, epoch }: PlacementGuard): Expectation {
  return { kind: 'value', key: epochKey(classId), value: epoch };
}

export type NewVersion = Omit<VersionRecord, 'stamp' | 'site' | 'modifiedAtMs' | 'isNull'>;

/** Throws if the current version does not meet the conditions of the request. A delete marker counts as no version. */
export type Condition = ((current: VersionRecord | undefined) => void) & {
  /** The write also needs these locks. */
  readonly fences?: readonly Fence[];
};

/** Throws unless this site may make the write. Only the home decides conditions, so that they exclude each other. */
export function requireSiteFor(bucket: BucketRecord, condition: Condition | undefined): void {
  refuseFrozenFork(bucket);
  if (condition === undefined) requireWriter(bucket);
  else requireHome(bucket);
}

export type PutVersion = {
  /** The default is `request`. */
  readonly cause?: 'request' | 'writeBack';
  readonly bucket: Stored<BucketRecord>;
  readonly version: NewVersion;
  readonly stamps: Stamps;
  readonly guard: PlacementGuard;
  readonly condition?: Condition | undefined;
  /**
   * The current version, as read at the beginning of the request. Passing it saves a read unless the version has
   * changed.
   */
  readonly found?: Found | undefined;
  /** What the upload that this commit ends has counted against the quota, together with its parts. */
  readonly endedUploadBytes?: number;
  /** Without this, the version causes no event. */
  readonly event?: EventCause | undefined;
  /** The stamp, the time and the origin of the version, if they are not to come from `stamps`. */
  readonly place?: Partial<Stamp & Pick<Stamps, 'origin'>> | undefined;
  /** The version gets this id, unless that has become unusable. */
  readonly reservedId?: ReservedId | undefined;
  /** Called before each attempt to commit the version. It may reject to prevent that. */
  readonly approve?: ((bucket: BucketRecord, version: VersionRecord) => Promise<void>) | undefined;
  /** Other records that change in the same commit (such as the upload). */
  readonly expect?: readonly Expectation[];
  readonly put?: readonly Put[];
  readonly putWith?: (version: VersionRecord) => readonly Put[];
  readonly delete?: readonly Uint8Array[];
};

export type PutOutcome =
  | { readonly kind: 'committed'; readonly version: VersionRecord; readonly bucket: BucketRecord }
  | { readonly kind: 'layout-moved' }
  | { readonly kind: 'lost-race' };

/**
 * Commits a new version. After the outcome `layout-moved`, the caller must store the blocks according to the new layout
 * and try again. `lost-race` means that one of the expectations in the request failed.
 */
export async function putVersion(kv: Kv, request: PutVersion, options: CallOptions = {}): Promise<PutOutcome> {
  const { guard, expect = [] } = request;
  const epoch = stillPlaced(guard);
  let { bucket, found } = request;
  for (let tries = 0; tries < maxAttempts; tries++) {
    bucket = await resumeWrites(kv, bucket, request.stamps, options);
    const change = await planNewVersion(kv, { ...request, bucket, found }, options);
    found = undefined;
    const { version } = change;
    if (request.approve !== undefined) await request.approve(bucket.record, version);
    const all = [epoch, unchanged(bucket), ...expect, ...change.expect];
    const expected = expect.length === 0 ? all : withoutRepeats(all);
    const result = await kv.commit(
      {
        expect: expected,
        put: [
          ...change.put,
          ...(request.put ?? []),
          ...(request.putWith?.(version) ?? []),
          ...movePutIfMisplaced(bucket, version),
        ],
        delete: [...change.delete, ...(request.delete ?? [])],
      },
      options,
    );
    if (result.committed) return { kind: 'committed', version, bucket: bucket.record };
    if (result.failed === 0) return { kind: 'layout-moved' };
    if (result.failed === 1) bucket = await reloadBucket(kv, bucket, options);
    else if (expect.some((each) => each === expected[result.failed])) return { kind: 'lost-race' };
  }
  throw tooManyConflicts(request.version.key);
}

/** Marks the bucket for a move if its placement class changed while the object was being written. */
function movePutIfMisplaced({ record }: Stored<BucketRecord>, version: VersionRecord): readonly Put[] {
  return ownClassesOf(record).includes(version.classId) ? [] : [movePut(record, version.stamp)];
}

/** Ends an expired pause of writes, if there is one, and returns the bucket. Throws if writes are still paused. */
export async function resumeWrites(
  kv: Kv,
  bucket: Stored<BucketRecord>,
  stamps: Stamps,
  options: CallOptions,
): Promise<Stored<BucketRecord>> {
  if (bucket.record.pausedUntilMs === undefined) return bucket;
  await endPause(kv, bucket.record, stamps.next().modifiedAtMs, options);
  return reloadBucket(kv, bucket, options);
}

type PlannedCommit<V = VersionRecord> = VersionPlan & { readonly version: V };

/** Returns the expectations, puts and deletes of a commit that adds this version. */
async function planNewVersion(
  kv: Kv,
  request: Omit<PutVersion, 'guard'>,
  options: CallOptions,
): Promise<PlannedCommit> {
  const { cause = 'request', stamps, event, endedUploadBytes } = request;
  const bucket = request.bucket.record;
  requireSiteFor(bucket, request.condition);
  if (bucket.restore !== undefined)
    throw new CopysetError('read_only', `bucket ${bucket.name} is being restored from a backup`, {
      details: becauseOf('bucket.restoring'),
    });
  const held = request.condition?.fences && (await planFences(kv, bucket, request.condition.fences, options));
  const found = request.found ?? (await findCurrent(kv, bucket, request.version.key, options));
  const { current } = found;
  request.condition?.(visibleObject(current));
  const stamp = stamps.nextAbove(current?.record, bucket);
  const { origin = stamps.origin, ...place } = request.place ?? {};
  const version: VersionRecord = {
    ...request.version,
    stamp: stamp.stamp,
    modifiedAtMs: stamp.modifiedAtMs,
    ...place,
    lock: lockOfNew(bucket, request.version, stamp.modifiedAtMs),
    site: origin,
    isNull: bucket.versioning !== 'enabled',
    maxNullStamp: maxNullStampAfter(bucket, current?.record),
    ...(isReplicated(bucket) && {
      site: origin | bucket.sites.selfNumber,
      homeEpoch: bucket.sites.epoch,
      parentStamp: current?.record.stamp,
      parentSite: current?.record.site,
    }),
    ...ifUsable(request.reservedId, { bucket, current: current?.record }),
  };
  // A new `null` version replaces the old one. Versions with an id replace nothing.
  const nulls = version.isNull ? await findNullVersions(kv, bucket, found, options) : [];
  const hidden = hiddenByConflict(nulls, version);
  const replaced = nulls.filter((each) => !hidden.includes(each));
  const changes = [adding(version), ...replaced.map(removing)];
  const hidesObject = version.isDeleteMarker && visibleObject(current) !== undefined;
  const plan = await planVersions(
    kv,
    bucket,
    { cause, changes, stamps, event, endedUploadBytes, hidesObject },
    options,
  );
  const expect = [
    ...stillCurrent(bucket, found),
    ...(held ?? []),
    ...plan.expect,
    // A removed version that no bound covered may have had this id. The next attempt then takes a later stamp.
    ...(isReplicated(bucket) ? [absent(tombstoneKey(bucket.id, version))] : []),
  ];
  return { ...plan, version, expect: replaced.length === 0 ? expect : withoutRepeats(expect) };
}

function visibleObject(version: Stored<VersionRecord> | undefined): VersionRecord | undefined {
  return version?.record.isDeleteMarker === true ? undefined : version?.record;
}

export type RemoveVersion = CallOptions & {
  readonly stamps: Stamps;
  readonly condition?: Condition | undefined;
  /** Default: the current version. */
  readonly versionId?: string | undefined;
  readonly bypassesGovernance?: boolean | undefined;
  /** The stamp of the delete marker, if one is added. It must be greater than that of the current version. */
  readonly stamp?: number | undefined;
  readonly origin?: WriteOrigin | undefined;
};

export type Removal = {
  readonly bucket: BucketRecord;
  /** The deleted version or the new delete marker; undefined if there was nothing to delete. */
  readonly version: VersionRecord | undefined;
};

/**
 * Deletes a version permanently, or adds a delete marker if the bucket keeps versions. Even if there is nothing to
 * delete, a commit is still sent. It settles any earlier put with an unknown outcome, so that the put cannot appear
 * after the delete. Rejects with `object.locked` if object lock protects the version.
 */
export async function removeVersion(
  kv: Kv,
  bucket: Stored<BucketRecord>,
  key: string,
  options: RemoveVersion,
): Promise<Removal> {
  let now = bucket;
  for (let tries = 0; tries < maxAttempts; tries++) {
    now = await resumeWrites(kv, now, options.stamps, options);
    const plan = await planRemoval(kv, now, key, options);
    const commit = { ...plan, expect: [unchanged(now), ...plan.expect] };
    const result = await kv.commit(commit, options);
    if (result.committed) return { bucket: now.record, version: plan.version };
    if (result.failed === 0) now = await reloadBucket(kv, now, options);
  }
  throw tooManyConflicts(key);
}

async function planRemoval(
  kv: Kv,
  bucket: Stored<BucketRecord>,
  key: string,
  options: RemoveVersion,
): Promise<PlannedCommit<VersionRecord | undefined>> {
  const { versionId, stamps, condition, bypassesGovernance } = options;
  if (keepsVersions(bucket.record) && versionId === undefined) return planMarker(kv, bucket, key, options);
  requireSiteFor(bucket.record, condition);
  const held = condition?.fences && (await planFences(kv, bucket.record, condition.fences, options));
  if (removesOnlyAtHome(bucket.record)) requireHome(bucket.record);
  const found = await findCurrent(kv, bucket.record, key, options);
  condition?.(visibleObject(found.current));
  // Without versioning, the id `null` means the object. Otherwise it means one version, like every other id.
  const isObject = versionId === undefined || (versionId === 'null' && !keepsVersions(bucket.record));
  const versions = isObject
    ? await findNullVersions(kv, bucket.record, found, options)
    : await findWithIdleMarker(kv, bucket.record, { key, found, versionId }, options);
  // A version that a conflict has hidden stays, but it must not become the object.
  if (isObject && (versions.length === maxFoundNulls || hiddenByConflict(versions).length > 0))
    return planMarker(kv, bucket, key, options);
  const isCurrent = [...stillCurrent(bucket.record, found), ...(held ?? [])];
  const version = versions[0]?.record;
  if (version === undefined) return { version, expect: isCurrent, put: [], delete: [] };
  const event = removalEvent('Delete', options.origin);
  const request = { cause: 'request', changes: versions.map(removing), stamps, event, bypassesGovernance } as const;
  const plan = await planVersions(kv, bucket.record, request, options);
  return { ...plan, version, expect: [...plan.expect, ...(condition === undefined ? [] : isCurrent)] };
}

/** Finds a version to remove. Without versioning, a delete marker goes with the last version that it hides. */
async function findWithIdleMarker(
  kv: Kv,
  bucket: BucketRecord,
  { key, found, versionId }: { readonly key: string; readonly found: Found; readonly versionId: string },
  options: CallOptions,
): Promise<Stored<VersionRecord>[]> {
  const version = await findVersion(kv, bucket, key, { ...options, versionId });
  if (version === undefined) return [];
  if (keepsVersions(bucket) || found.current?.record.isDeleteMarker !== true) return [version];
  const [marker, last, more] = await findNullVersions(kv, bucket, found, options);
  const isLast = last !== undefined && more === undefined && equalBytes(last.key, version.key);
  return isLast && marker?.record.isDeleteMarker ? [version, marker] : [version];
}

/**
 * A full quota refuses only a marker that hides nothing. The key is then deleted already, so the request succeeds
 * without one. That does not hold if the bucket has several writers, because another site may have an object to hide.
 */
async function planMarker(
  kv: Kv,
  bucket: Stored<BucketRecord>,
  key: string,
  options: RemoveVersion,
): Promise<PlannedCommit<VersionRecord | undefined>> {
  const event = removalEvent('DeleteMarkerCreated', options.origin);
  const place = options.stamp === undefined ? undefined : { stamp: options.stamp };
  const found = await findCurrent(kv, bucket.record, key, options);
  try {
    return await planNewVersion(kv, { ...options, bucket, version: deleteMarker(key), event, place, found }, options);
  } catch (error) {
    if (!isQuotaError(error) || bucket.record.sites?.writers !== undefined) throw error;
    return { version: undefined, expect: stillCurrent(bucket.record, found), put: [], delete: [] };
  }
}

export function deleteMarker(key: string): NewVersion {
  return { key, homeEpoch: 0, isDeleteMarker: true, bytes: 0, etag: '', classId: 0, blocks: [], metadata: {} };
}

type VersionChange = CallOptions & {
  readonly bucket: Stored<BucketRecord>;
  readonly change: Partial<Pick<VersionRecord, 'tags' | 'acl' | 'isCold'>> & {
    readonly lock?: (VersionLock & LockCheck) | undefined;
  };
  readonly stamps: Stamps;
  readonly event?: EventCause | undefined;
  /** Further conditions of the commit. */
  readonly expect?: readonly Expectation[];
};

/**
 * Replaces the attributes of a version, and those fields of its lock, that the change has. Returns undefined if the
 * version has changed or an expectation failed.
 */
export async function changeVersion(
  kv: Kv,
  version: Stored<VersionRecord>,
  { bucket: read, change, stamps, event, expect = [], signal }: VersionChange,
): Promise<VersionRecord | undefined> {
  const bucket = await resumeWrites(kv, read, stamps, { signal });
  requireHome(bucket.record);
  const { sites } = bucket.record;
  const counted = sites && { homeEpoch: sites.epoch, changeCount: (version.record.changeCount ?? 0) + 1 };
  const lock =
    change.lock === undefined ? version.record.lock : changedLock(bucket.record, version.record, change.lock);
  const record = { ...version.record, ...change, lock, ...counted };
  const changes = [replacing(version, record)];
  const plan = await planVersions(kv, bucket.record, { cause: 'request', changes, stamps, event }, { signal });
  const expected = withoutRepeats([unchanged(bucket), ...plan.expect, ...expect]);
  const result = await kv.commit({ ...plan, expect: expected }, { signal });
  return result.committed ? record : undefined;
}

export type ContentChange = {
  readonly version: Stored<VersionRecord>;
  readonly content: Content;
  readonly guard: PlacementGuard;
  readonly expect?: readonly Expectation[];
};

/**
 * Makes a version reference other blocks with the same content, which ends its queued move. Returns false if an
 * expected record has changed.
 */
export async function changeContent(
  kv: Kv,
  { version, content, guard, expect = [] }: ContentChange,
  options: CallOptions = {},
): Promise<boolean | 'layout-moved'> {
  const epoch = stillPlaced(guard);
  const plan = planRewrite(version, { manifest: undefined, manifestDepth: undefined, ...content });
  const queued = queuedMoveKey(bucketOfVersion(version.key), version.record);
  const result = await kv.commit({ ...plan, expect: [epoch, ...plan.expect, ...expect], delete: [queued] }, options);
  return result.committed || (result.failed === 0 ? 'layout-moved' : false);
}

function tooManyConflicts(key: string): CopysetError {
  return new CopysetError('conflict', `${maxAttempts} attempts to change ${key} conflicted with other changes`);
}
