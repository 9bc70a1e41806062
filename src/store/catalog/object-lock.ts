/**
 * The rules of object lock. A version's lock is part of its record, and every commit that removes or changes a version
 * expects that record to be unchanged. The check and the removal are therefore one step, and a version whose record
 * cannot be read is never removed. docs/design/commits.md lists all paths that remove versions.
 */

import { CopysetError } from '../../base/errors.ts';
import { dayMs } from '../../base/units.ts';
import type { DefaultRetention, ObjectLockSetting, Retention, VersionLock } from '../../contracts/s3/object-lock.ts';
import type { BucketRecord } from './records/bucket.ts';
import type { VersionRecord } from './records/version.ts';

/** `bypassesGovernance` says that the client has asked for that, and has the permission. */
export type LockCheck = { readonly nowMs: number; readonly bypassesGovernance?: boolean | undefined };

/** Returns what keeps a version with this lock from being removed, or undefined if nothing does. */
export function protectionOf(lock: VersionLock | undefined, check: LockCheck): string | undefined {
  if (lock?.hasLegalHold === true) return 'a legal hold';
  const retention = bindingRetention(lock, check);
  return retention && describe(retention);
}

/** Throws `object.locked` unless the version may be removed. */
export function refuseLocked({ lock }: VersionRecord, check: LockCheck): void {
  const protection = protectionOf(lock, check);
  if (protection === undefined) return;
  throw new CopysetError('object.locked', `Object lock protects this version with ${protection}`);
}

/** Returns the lock with the fields of `change`. Throws `object.locked` if that would weaken the retention. */
export function changedLock(bucket: BucketRecord, { lock }: VersionRecord, change: VersionLock & LockCheck) {
  requireObjectLock(bucket);
  const { retention, hasLegalHold } = { ...lock, ...change };
  const binding = bindingRetention(lock, change);
  if (binding !== undefined && !covers(retention, binding))
    throw new CopysetError('object.locked', `This version has ${describe(binding)}, which can only be extended`);
  if (change.retention !== undefined && change.retention.untilMs <= change.nowMs) throw endsInThePast();
  return { ...lock, retention, hasLegalHold, lineage: bucket.sites?.lineage };
}

/** Whether replacing one lock with another loses protection. For a removal, `next` is undefined. */
export function weakens(lock: VersionLock | undefined, next: VersionLock | undefined, nowMs: number): boolean {
  const binding = bindingRetention(lock, { nowMs });
  if (binding !== undefined && !covers(next?.retention, binding)) return true;
  return lock?.hasLegalHold === true && next?.hasLegalHold !== true;
}

/** Whether replacing one lock with another cuts compliance retention short. No client can make such a change. */
export function breaksCompliance(lock: VersionLock | undefined, next: VersionLock | undefined, nowMs: number) {
  const binding = bindingRetention(lock, { nowMs, bypassesGovernance: true });
  return binding !== undefined && !covers(next?.retention, binding);
}

/** Returns the retention that has neither ended nor been bypassed. */
function bindingRetention(lock: VersionLock | undefined, { nowMs, bypassesGovernance }: LockCheck) {
  const retention = lock?.retention;
  if (retention === undefined || retention.untilMs <= nowMs) return undefined;
  return retention.mode === 'GOVERNANCE' && bypassesGovernance === true ? undefined : retention;
}

function covers(next: Retention | undefined, { mode, untilMs }: Retention): boolean {
  return next?.mode === mode && next.untilMs >= untilMs;
}

function describe({ mode, untilMs }: Retention): string {
  return `${mode.toLowerCase()} retention until ${new Date(untilMs).toISOString()}`;
}

/** Refuses the lock that a client requests for a new object, before its body is read. */
export function checkNewLock(bucket: BucketRecord, lock: VersionLock, nowMs: number): void {
  requireObjectLock(bucket);
  if (lock.retention !== undefined && lock.retention.untilMs <= nowMs) throw endsInThePast();
}

function endsInThePast(): CopysetError {
  return new CopysetError('request.invalid', 'The retain-until date must be in the future');
}

/** Returns the lock of a new version. The bucket's default applies unless the version has a retention of its own. */
export function lockOfNew(
  bucket: BucketRecord,
  { lock, isDeleteMarker }: Pick<VersionRecord, 'lock' | 'isDeleteMarker'>,
  modifiedAtMs: number,
): VersionLock | undefined {
  if (lock !== undefined) requireObjectLock(bucket);
  const rule = bucket.objectLock?.defaultRetention;
  if (rule === undefined || isDeleteMarker || lock?.retention !== undefined) return lock;
  return { ...lock, retention: { mode: rule.mode, untilMs: endOf(rule, modifiedAtMs) } };
}

function endOf({ days = 0, years = 0 }: DefaultRetention, fromMs: number): number {
  const end = new Date(fromMs + days * dayMs);
  return end.setUTCFullYear(end.getUTCFullYear() + years);
}

function requireObjectLock({ name, objectLock }: BucketRecord): void {
  if (objectLock !== undefined) return;
  throw new CopysetError('request.invalid', `Bucket ${name} has no object lock configuration`, {
    details: { what: 'object_lock' },
  });
}

/** Whether only the home may remove versions, because a writer elsewhere might not know of a new lock. */
export function removesOnlyAtHome({ objectLock, lockPreparedAt }: BucketRecord): boolean {
  return objectLock !== undefined || lockPreparedAt !== undefined;
}

/** Throws unless the bucket keeps every version. Otherwise an overwrite could replace a locked one. */
export function requireVersioning({ name, versioning }: BucketRecord): void {
  if (versioning === 'enabled') return;
  throw new CopysetError('request.invalid', `Object lock needs versioning to be enabled in bucket ${name}`, {
    details: { what: 'bucket_state' },
  });
}

export function withObjectLock(bucket: BucketRecord, objectLock: ObjectLockSetting): BucketRecord {
  requireVersioning(bucket);
  return { ...bucket, objectLock, lockPreparedAt: undefined };
}
