/**
 * Plans every write and every delete of a version's record. The caller says what changes and why. The table `causes`
 * says what is checked, and which other records change in the same commit.
 */
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Expectation, Kv, Put } from '../kv/kv.ts';
import { isMisplaced, ownClassesOf } from './bucket-classes.ts';
import { type EventCause, eventPuts } from './events.ts';
import { refuseFrozenFork } from './forks.ts';
import { breaksCompliance, refuseLocked } from './object-lock.ts';
import { planUsage } from './quotas.ts';
import { type BucketRecord, isPartialFork, tracksUsage } from './records/bucket.ts';
import { queuedMoveKey, queuedMovePut } from './records/move.ts';
import {
  type Content,
  inBucket,
  siteNumberOf,
  tombstoneKey,
  tombstonePut,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
} from './records/version.ts';
import { isReplicated, requireHome } from './replicated.ts';
import type { Stamps } from './stamps.ts';
import { absent, type Stored, unchanged } from './stored.ts';
import { finishedUploadKey } from './uploads.ts';
import { recordKeyUse } from './used-keys.ts';

type Rules = {
  /**
   * - `all`: only the home removes a version that has a lock, and only if the lock no longer protects it. No change
   *   may end a compliance retention early. The caller checks changes of governance locks.
   * - `compliance`: the home has checked the lock, but this site still refuses to end a compliance retention early.
   * - `none`: the caller makes sure that a version whose lock must stay has a locked copy in another bucket.
   */
  readonly locks: 'all' | 'compliance' | 'none';
  /** Both values update the usage of a quota. `limit` also refuses a change that would exceed the quota. */
  readonly usage: 'limit' | 'count';
  /**
   * - `create`: a removal in a replicated bucket leaves a tombstone, which removes the version in the other sites.
   * - `copy`: a removal stores another site's tombstone, and no version that has a tombstone is written.
   * - `none`: the other sites do not learn of a removal.
   */
  readonly tombstones: 'create' | 'copy' | 'none';
  /** Whether the bucket's webhooks get the event of the change. */
  readonly events: boolean;
  /** Whether the versions' master keys are recorded as used. A request does that when it wraps its content key. */
  readonly keys: boolean;
  /**
   * - `new`: the caller chooses unused ids. The stamp of a version is reserved if anyone can know its id.
   * - `given`: the versions already have ids, which must be free. Only this site's own stamps are reserved.
   */
  readonly ids: 'new' | 'given';
};

const causes = {
  /** A client, or a lifecycle or checkpoint rule, writes, changes or deletes a version. */
  request: { locks: 'all', usage: 'limit', tombstones: 'create', events: true, keys: false, ids: 'new' },
  /** A version that was deleted, set aside or saved in a backup returns as a new version. */
  writeBack: { locks: 'all', usage: 'limit', tombstones: 'create', events: true, keys: true, ids: 'new' },
  /** A restore from a backup fills a bucket that it has created. */
  restore: { locks: 'all', usage: 'count', tombstones: 'none', events: false, keys: true, ids: 'given' },
  /** A link applies the changes of another site. */
  replication: { locks: 'compliance', usage: 'count', tombstones: 'copy', events: false, keys: true, ids: 'given' },
  /** A rejoin or a repair sets a version aside, or gives it the attributes that it has in the home. */
  rejoin: { locks: 'none', usage: 'count', tombstones: 'none', events: false, keys: true, ids: 'given' },
  /** An operator discards a version that was set aside. */
  discard: { locks: 'all', usage: 'count', tombstones: 'none', events: false, keys: false, ids: 'given' },
  /** A fork is removed with its objects. */
  forkRemoval: { locks: 'all', usage: 'count', tombstones: 'create', events: false, keys: false, ids: 'new' },
} as const satisfies Record<string, Rules>;

export type Cause = keyof typeof causes;

/** The other causes reproduce a fork as it is elsewhere, or remove it whole. */
const refusedInFrozenForks: readonly Cause[] = ['request', 'writeBack'];

/** The record of one version before and after a commit. Both are missing if only a tombstone arrives. */
export type RecordChange = {
  readonly name: VersionName;
  readonly before?: Stored<VersionRecord> | undefined;
  readonly after?: VersionRecord | undefined;
};

export function adding(after: VersionRecord): RecordChange {
  return { name: after, after };
}

export function replacing(before: Stored<VersionRecord>, after: VersionRecord): RecordChange {
  return { name: after, before, after };
}

export function removing(before: Stored<VersionRecord>): RecordChange {
  return { name: before.record, before };
}

type PlanRequest = {
  readonly cause: Cause;
  /** Each version may appear only once. */
  readonly changes: readonly RecordChange[];
  readonly stamps: Stamps;
  /** The event reports the first change. */
  readonly event?: EventCause | undefined;
  readonly bypassesGovernance?: boolean | undefined;
  /** What the upload that this commit ends has counted against the quota, together with its parts. */
  readonly endedUploadBytes?: number | undefined;
  /** The change adds a delete marker above an object. A full quota does not prevent that. */
  readonly hidesObject?: boolean;
};

export type VersionPlan = {
  readonly expect: readonly Expectation[];
  readonly put: readonly Put[];
  readonly delete: readonly Uint8Array[];
};

/**
 * Returns the operations that make the changes. They expect every record that they replace or remove. The commit must
 * also expect that `bucket` is unchanged, and must not be made while the bucket's writes are paused. In a bucket with a
 * cold placement, each change may add one operation for its queued move.
 * Rejects with `object.locked`, with `access.denied` in a read-only fork, or with `request.too_large` for a full quota.
 */
export async function planVersions(
  kv: Kv,
  bucket: BucketRecord,
  request: PlanRequest,
  options: CallOptions,
): Promise<VersionPlan> {
  const { changes, stamps, endedUploadBytes = 0 } = request;
  const rules: Rules = causes[request.cause];
  if (refusedInFrozenForks.includes(request.cause)) refuseFrozenFork(bucket);
  checkLocks(rules, bucket, request);
  const added = changes.flatMap(({ after }) => after ?? []);
  const removed = changes.flatMap(({ before }) => before?.record ?? []);
  const keysStillUsed = rules.keys ? await recordKeyUse(kv, added, { signal: options.signal }) : [];
  const mayExceed = rules.usage === 'count' || request.hidesObject === true;
  const counted = { added, removed, uploadBytes: -endedUploadBytes, stamps, mayExceed };
  const usage = await planUsage(kv, bucket, counted, options);
  const removals = changes.filter(({ after }) => after === undefined);
  await reserveStamps(kv, bucket, request, options);
  const isQueued = (version: VersionRecord) => needsQueuedMove(bucket, version);
  const reported = changes[0]?.after ?? changes[0]?.before?.record;
  return {
    expect: [...changes.flatMap((change) => expectationsOf(rules, bucket, change)), ...keysStillUsed, ...usage.expect],
    put: [
      ...added.map((version) => ({ key: versionKey(bucket.id, version), value: versionCodec.encode(version) })),
      ...added.filter(isQueued).map((version) => queuedMovePut(bucket, version)),
      ...usage.put,
      ...tombstonePuts(rules, bucket, removals, stamps),
      ...(rules.events && reported !== undefined ? eventPuts(bucket, reported, request) : []),
    ],
    delete: [
      ...removals.flatMap(({ before }) => before?.key ?? []),
      ...removals.flatMap(({ name, before }) =>
        before && isQueued(before.record) ? queuedMoveKey(bucket.id, name) : [],
      ),
      ...usage.delete,
      ...finishedUploadKeys(bucket, removed),
    ],
  };
}

/** A version in a former class needs none, because the bucket's conversion moves it. */
export function needsQueuedMove(bucket: BucketRecord, version: VersionRecord): boolean {
  return isMisplaced(bucket, version) && ownClassesOf(bucket).includes(version.classId);
}

/**
 * The result of a completed upload repeats the metadata of its version, and no quota counts it. It therefore goes when
 * that record is changed or removed. Otherwise a tenant could fill the catalog by completing and deleting uploads.
 */
function finishedUploadKeys(bucket: BucketRecord, removed: readonly VersionRecord[]): Uint8Array[] {
  return tracksUsage(bucket)
    ? [...new Set(removed.flatMap(({ uploadId }) => uploadId ?? []))].map(finishedUploadKey)
    : [];
}

function checkLocks({ locks }: Rules, bucket: BucketRecord, { changes, stamps, bypassesGovernance }: PlanRequest) {
  for (const { name, before, after } of changes) {
    if (locks === 'none' || before?.record.lock === undefined) continue;
    const nowMs = stamps.passedMs();
    if (locks === 'all' && after === undefined) {
      requireHome(bucket);
      refuseLocked(before.record, { nowMs, bypassesGovernance });
    }
    if (breaksCompliance(before.record.lock, after?.lock, nowMs))
      throw new CopysetError('object.locked', 'The compliance retention of this version has not ended', {
        details: { key: name.key },
      });
  }
}

/**
 * No new version may get the id of a removed one. A client could take it for the old version, and the old tombstone
 * would remove it in the other sites.
 */
async function reserveStamps(kv: Kv, bucket: BucketRecord, request: PlanRequest, options: CallOptions): Promise<void> {
  const { cause, changes, stamps } = request;
  const used = changes.filter((each) => reservesStamp(causes[cause], bucket, each));
  if (used.length === 0) return;
  const ownSite = stamps.origin | (isReplicated(bucket) ? bucket.sites.selfNumber : 0);
  // A version from a backup or from another site can have this node's origin, although no bound has covered it.
  for (const { name, after } of used) if (after === undefined && name.site === ownSite) stamps.next(name.stamp);
  await stamps.reserve(kv, Math.max(...used.map(({ name }) => name.stamp)), options);
}

function reservesStamp({ ids }: Rules, bucket: BucketRecord, { name, before, after }: RecordChange): boolean {
  if (before !== undefined && after !== undefined) return false;
  if (ids === 'given') return after === undefined && siteNumberOf(name) === bucket.sites?.selfNumber;
  return isReplicated(bucket) || (after ?? before?.record)?.isNull === false;
}

function expectationsOf(rules: Rules, { id }: BucketRecord, { name, before }: RecordChange): Expectation[] {
  const expect: Expectation[] = [];
  if (before !== undefined) expect.push(unchanged(before));
  else if (rules.ids === 'given') expect.push(absent(versionKey(id, name)));
  if (rules.tombstones === 'copy') expect.push(absent(tombstoneKey(id, name)));
  return expect;
}

function tombstonePuts(rules: Rules, bucket: BucketRecord, removals: readonly RecordChange[], stamps: Stamps): Put[] {
  if (rules.tombstones === 'none' || removals.length === 0) return [];
  if (rules.tombstones === 'create' && !isReplicated(bucket)) return [];
  const removedAtMs = rules.tombstones === 'create' ? stamps.next().modifiedAtMs : stamps.passedMs();
  return removals.map(({ name }) => tombstonePut(bucket.id, name, removedAtMs));
}

/**
 * Plans to write a record again, with other blocks for the same content or with a rewrapped content key. No rule of the
 * table concerns these fields, so the change needs neither a cause nor a bucket. Other sites that have the version
 * ignore it, because the change count stays the same.
 */
export function planRewrite(
  version: Stored<VersionRecord>,
  fields: Partial<Pick<VersionRecord, keyof Content | 'encryption'>>,
): Omit<VersionPlan, 'delete'> {
  const value = versionCodec.encode({ ...version.record, ...fields });
  return { expect: [unchanged(version)], put: [{ key: version.key, value }] };
}

/** The catalog key of a version in a fork or in its source, with its record. Without a record, the version is gone. */
export type ForkChange = { readonly key: Uint8Array; readonly value?: Uint8Array };

/** A fork has no versioning, and its copies keep nothing that belongs to the source's bucket. */
const ofForkedVersion = {
  isNull: true,
  homeEpoch: 0,
  acl: undefined,
  lock: undefined,
  changeCount: undefined,
  parentStamp: undefined,
  parentSite: undefined,
  maxNullStamp: undefined,
  undoOf: undefined,
  uploadId: undefined,
} satisfies Partial<VersionRecord>;

/**
 * Plans to repeat changes in a fork that is being filled. Such a bucket has no other writer, and no quota, lock,
 * replica or webhook, so only the use of master keys is recorded. The commit must expect that `fork` is unchanged.
 */
export async function planForkChanges(
  kv: Kv,
  fork: BucketRecord,
  changes: readonly ForkChange[],
  options: CallOptions,
): Promise<VersionPlan> {
  assert(isPartialFork(fork) && !tracksUsage(fork) && !isReplicated(fork), 'no rule applies to a fork that is filled');
  const copies = changes.flatMap(({ key, value }) =>
    value === undefined ? [] : { key, version: { ...versionCodec.decode(value), ...ofForkedVersion } },
  );
  const versions = copies.map(({ version }) => version);
  return {
    expect: await recordKeyUse(kv, versions, options),
    put: copies.map(({ key, version }) => ({ key: inBucket(fork.id, key), value: versionCodec.encode(version) })),
    delete: changes.flatMap(({ key, value }) => (value === undefined ? [inBucket(fork.id, key)] : [])),
  };
}
