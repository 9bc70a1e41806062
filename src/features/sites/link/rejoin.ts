/**
 * A rejoin is a scan that an operator has allowed to overrule the replica. Versions that the home does not know are
 * never deleted or merged, because they may be the only copies of writes that a failover has left behind. They are
 * moved to a local bucket, where the operator can look at them. A delete that is undone leaves a delete marker there.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { type BucketId, newId } from '../../../contracts/storage/ids.ts';
import { ownClassesOf } from '../../../store/catalog/bucket-classes.ts';
import { addBucket } from '../../../store/catalog/buckets.ts';
import { findReplaceable } from '../../../store/catalog/find-version.ts';
import { adding, planVersions, type RecordChange, removing, replacing } from '../../../store/catalog/plan-versions.ts';
import { type BucketRecord, bucketCodec, bucketKey, fieldsFor } from '../../../store/catalog/records/bucket.ts';
import { movePut } from '../../../store/catalog/records/move.ts';
import {
  siteNumberOf,
  tombstoneKey,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
} from '../../../store/catalog/records/version.ts';
import { linkCodec, linkKey, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { realIdOf, versionIdOf } from '../../../store/catalog/stamps.ts';
import { asRead, readRecord, type Stored, transact, unchanged } from '../../../store/catalog/stored.ts';
import { deleteMarker } from '../../../store/catalog/versions.ts';
import type { Commit, Put } from '../../../store/kv/kv.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import { isSameWrite } from '../protocol/core/merge.ts';
import { findHolderName, isHolderOf } from '../protocol/holding-buckets.ts';
import { findUnchanged } from '../roles/store-roles.ts';
import { type LocalVersion, readLocal } from './apply-changes.ts';
import type { LinkRun } from './link-run.ts';

/** Makes the link begin a new scan as a rejoin. A run of the link that is in progress fails at its next commit. */
export function requestRejoin({ kv, random }: ObjectContext, bucket: ReplicatedBucket, options: CallOptions) {
  const key = linkKey(bucket.id, bucket.sites.home);
  const attempt = async () => {
    const record = await findUnchanged(kv, bucket, options);
    const stored = await readRecord(kv, linkCodec, key, options);
    const earlier = stored?.record.rejoin;
    const rejoin = earlier?.isRunning === true ? earlier : { isRunning: true, setAside: 0, undoneDeletes: 0 };
    const value = linkCodec.encode({ token: newId<string>(random), appliedOfNext: 0, rejoin });
    // A site that rejoins must not become a writer or the home before its scan has begun.
    const sites = { ...record.record.sites, isIncomplete: true };
    const put = [
      { key, value },
      { key: record.key, value: bucketCodec.encode({ ...record.record, sites }) },
    ];
    return { commit: { expect: [asRead(key, stored), unchanged(record)], put }, value: undefined };
  };
  return transact(kv, attempt, options);
}

export type SetAsideOptions = {
  /** Nothing happens unless the version's record passes this test. */
  readonly onlyIf?: (record: VersionRecord) => boolean;
  /** Returns the record that takes the version's place. It must have the same blocks. */
  readonly replace?: (record: VersionRecord) => VersionRecord;
};

/** Moves the version to the local bucket in one commit. It keeps its blocks, and also its id unless that is taken. */
export async function setAside(run: LinkRun, name: VersionName, options: SetAsideOptions = {}) {
  const { onlyIf, replace } = options;
  await run.transact(async () => {
    await run.waitWhilePaused();
    const holder = await openSetAsideBucket(run);
    const { stored } = await readLocal(run, name);
    if (stored === undefined || onlyIf?.(stored.record) === false) return {};
    const leaving = replace === undefined ? removing(stored) : replacing(stored, replace(stored.record));
    const held = { ...stored.record, isNull: false };
    const arriving = await withFreeId(run, holder.record, held);
    // The version's stamp may be ahead of this site's clock, and a new write must not get the same id.
    if (siteNumberOf(name) === run.bucket.sites.selfNumber) run.deps.context.stamps.next(name.stamp);
    const from = await planChange(run, run.bucket, leaving);
    const to = await planChange(run, holder.record, arriving);
    return {
      expect: [unchanged(holder), ...from.expect, ...to.expect],
      put: [...to.put, ...holderPuts(holder, stored.record), ...from.put],
      delete: [...from.delete, ...to.delete],
      link: counted(run, 'setAside'),
    };
  });
}

function planChange({ deps, call }: LinkRun, bucket: BucketRecord, change: RecordChange) {
  const { kv, stamps } = deps.context;
  return planVersions(kv, bucket, { cause: 'rejoin', changes: [change], stamps }, call);
}

/**
 * A locked version stays locked. Its new bucket needs object lock, so that the root key can release a legal hold. That
 * bucket may also be older than the version's placement. It must then move the version, and until then count its class.
 */
function holderPuts({ key, record }: Stored<BucketRecord>, version: VersionRecord): Put[] {
  const { lock, classId, isDeleteMarker, stamp } = version;
  const isElsewhere = !isDeleteMarker && !ownClassesOf(record).includes(classId);
  if (lock === undefined && !isElsewhere) return [];
  const value = bucketCodec.encode({
    ...record,
    ...(lock && { versioning: 'enabled', objectLock: record.objectLock ?? {} }),
    ...(isElsewhere && { formerClasses: [...new Set(record.formerClasses).add(classId)] }),
  });
  return [{ key, value }, ...(isElsewhere ? [movePut(record, stamp)] : [])];
}

/**
 * Returns the change that gives the version a free id in `holder`. A restored site can use an id twice, and the second
 * write must not replace the first one if that was set aside earlier. Nothing may replace a locked version.
 */
async function withFreeId(run: LinkRun, holder: BucketRecord, version: VersionRecord): Promise<RecordChange> {
  for (let { stamp } = version; ; stamp++) {
    const moved = { ...version, stamp };
    const other = await readRecord(run.deps.context.kv, versionCodec, versionKey(holder.id, moved), run.call);
    if (other === undefined) return adding(moved);
    if (isSameWrite(other.record, version) && other.record.lock === undefined) return replacing(other, moved);
  }
}

/**
 * Undoes a change of a version that only this site has: it drops the tombstone, or takes the home's attributes.
 * The merge rule would otherwise ignore the home's record.
 */
export function discardLocalState(run: LinkRun, local: LocalVersion, home: VersionRecord): Promise<void> {
  const { id, name } = run.bucket;
  if (local.isRemoved) {
    const fields = { bucket: name, key: home.key, versionId: versionIdOf(home) };
    run.deps.log.warn('A rejoin brings back a version that only this site had deleted.', fields);
    return run.transact(async () => ({
      ...(await planMarker(run, home)),
      delete: [tombstoneKey(id, home)],
      link: counted(run, 'undoneDeletes'),
    }));
  }
  return run.transact(async () => {
    const { stored } = await readLocal(run, home);
    if (stored === undefined) return {};
    const { tags, acl, lock, isCold, changeCount, homeEpoch } = home;
    const record = { ...stored.record, tags, acl, lock, isCold, changeCount, homeEpoch };
    return planChange(run, run.bucket, replacing(stored, record));
  });
}

/**
 * Plans the delete marker that records an undone delete in the local bucket. An overwrite needs no marker, because the
 * version that replaced the removed one is set aside itself.
 */
async function planMarker(run: LinkRun, { key, stamp, site }: VersionName): Promise<Commit> {
  const { kv, stamps } = run.deps.context;
  const holder = await openSetAsideBucket(run);
  const { current } = await findReplaceable(kv, holder.record, key, run.call);
  const hasSuccessor = current !== undefined && current.record.stamp > stamp && !current.record.isDeleteMarker;
  if (hasSuccessor && run.bucket.versioning !== 'enabled') return {};
  const markerKey = versionKey(holder.record.id, { key, stamp, site });
  // An earlier rejoin may have set this very version aside.
  if ((await kv.get(markerKey, run.call)) !== undefined) return {};
  // The marker names the version that was removed, which distinguishes it from a marker that a client has made.
  const name = { stamp, site, undoOf: realIdOf({ stamp, site }) };
  const marker = { ...deleteMarker(key), ...name, isNull: false, modifiedAtMs: stamps.next().modifiedAtMs };
  const plan = await planChange(run, holder.record, adding(marker));
  return { ...plan, expect: [unchanged(holder), ...plan.expect] };
}

function counted({ link: { rejoin } }: LinkRun, what: 'setAside' | 'undoneDeletes') {
  return { rejoin: rejoin && { ...rejoin, [what]: rejoin[what] + 1 } };
}

async function openSetAsideBucket(run: LinkRun): Promise<Stored<BucketRecord>> {
  const { kv, random, stamps } = run.deps.context;
  const name = await findHolderName(kv, run.bucket, run.call);
  const stored = await readRecord(kv, bucketCodec, bucketKey(name), run.call);
  if (stored !== undefined && isHolderOf(stored.record, run.bucket)) {
    if (stored.record.pausedUntilMs === undefined) return stored;
    await run.endPauseOrSleep(stored.record);
    return openSetAsideBucket(run);
  }
  if (stored !== undefined)
    throw new CopysetError(
      'site.refused',
      `The rejoin needs the name ${name} for a new bucket. Delete the bucket that has it`,
    );
  const inherited = fieldsFor('setAside', run.bucket);
  const identity = { id: newId<BucketId>(random), name, createdAtMs: stamps.next().modifiedAtMs };
  await addBucket(
    kv,
    { ...inherited, ...identity, versioning: 'enabled', isRootOnly: true, setAsideFrom: run.bucket.id },
    run.call,
  );
  return openSetAsideBucket(run);
}
