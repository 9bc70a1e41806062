/**
 * Copies the retention and the legal holds of versions. A new copy gets its lock in the request that stores it, so it
 * is never unprotected. An import never weakens a lock, because someone may have set it in the target on purpose.
 */
import { systemClock } from '../../../base/clock.ts';
import type { SourceVersion } from '../../../clients/transfer/source.ts';
import type { VersionLock } from '../../../contracts/s3/object-lock.ts';
import { printS3Location } from '../../common/s3-location.ts';
import { type Comparison, type ImportJob, versionOption } from './import-job.ts';

/** Reads the lock that the copy of a version must get. Returns undefined if it needs none. */
export async function lockToCopy(job: ImportJob, name: string, version: SourceVersion) {
  if (job.locks === undefined || version.isDeleteMarker) return undefined;
  return inForce(await job.locks.read(name, version));
}

function inForce({ retention, hasLegalHold }: VersionLock): VersionLock | undefined {
  if (retention !== undefined && retention.untilMs > systemClock.wallMs()) return { retention, hasLegalHold };
  return hasLegalHold ? { hasLegalHold } : undefined;
}

/** Reports the lock that a new copy gets, from its source or from the target's default. */
export function noteNewLock(job: ImportJob, object: Comparison, version: SourceVersion, lock: VersionLock = {}): void {
  if (!version.isDeleteMarker) noteLock(job, object, { ...lock, retention: lock.retention ?? job.defaultRetention });
}

function noteLock({ findings }: ImportJob, { path }: Comparison, { retention, hasLegalHold }: VersionLock): void {
  const url = printS3Location(path);
  if (retention) findings.add(retention.mode === 'COMPLIANCE' ? 'compliance' : 'governance', url, retention.untilMs);
  if (hasLegalHold) findings.add('legalHold', url);
}

/** Updates the locks of the versions that were already imported, because locks can change without a new version. */
export async function updateLocks(job: ImportJob, object: Comparison): Promise<void> {
  const { locks, transfer, options, findings } = job;
  if (locks === undefined) return;
  for (const pair of object.plan.same) {
    if (pair.source.isDeleteMarker) continue;
    const version = versionOption(job, pair.target);
    const [wanted = {}, present = {}] = await Promise.all([
      lockToCopy(job, object.name, pair.source),
      locks.isOnInTarget ? transfer.client.getLock(object.path, version).then(inForce) : undefined,
    ]);
    const { added, differs } = compareLocks(wanted, present);
    if (!options.dryRun) await transfer.client.addLock(object.path, added, version);
    noteLock(job, object, added);
    if (differs) findings.add('otherLock', printS3Location(object.path));
  }
}

/** Returns what the copy lacks, and whether it still differs with that. A retention in force keeps its mode. */
function compareLocks(wanted: VersionLock, present: VersionLock): { added: VersionLock; differs: boolean } {
  const isLonger = (wanted.retention?.untilMs ?? 0) > (present.retention?.untilMs ?? 0);
  const hasOtherMode = present.retention !== undefined && present.retention.mode !== wanted.retention?.mode;
  const isShorter = (wanted.retention?.untilMs ?? 0) < (present.retention?.untilMs ?? 0);
  return {
    added: {
      retention: isLonger && !hasOtherMode ? wanted.retention : undefined,
      hasLegalHold: wanted.hasLegalHold && !present.hasLegalHold,
    },
    differs: hasOtherMode || isShorter || Boolean(present.hasLegalHold && !wanted.hasLegalHold),
  };
}
