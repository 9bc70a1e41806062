/** The job that restores a bucket, a prefix or the whole store, and reports what it could not restore. */
import type { RestoreRequest } from '../../admin/backup-service.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError } from '../../base/errors.ts';
import { bucketCodec, bucketKey } from '../../catalog/records/bucket.ts';
import { readRecord } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import { type RestoreReport, restoreObjects } from '../restore-objects.ts';
import { type BackupJob, progressOf, reportDamage } from './backup-job.ts';
import type { BackupParts } from './parts.ts';
import type { Location } from './repositories.ts';
import { beginRestore, checkDestination, finishRestore, readUnfinishedRestore } from './restore-store.ts';
import { chooseSnapshot, describeSnapshot, examplesOf, statusOf } from './snapshots.ts';

/** The job fails at its end if anything was left out. */
export function restore(parts: BackupParts, request: RestoreRequest & Location, job: BackupJob): Promise<void> {
  const { bucket, prefix, into, atMs, force = false } = request;
  return parts.repositories.read(request, async (repository) => {
    const id = request.snapshot ?? (atMs === undefined ? await findBegun(parts.context.kv, request, job) : undefined);
    const { snapshot, damaged } = await chooseSnapshot(repository, { snapshot: id, atMs }, job);
    const isWholeStore = bucket === undefined;
    if (isWholeStore) {
      await checkDestination(parts, { snapshot, force }, job);
      await beginRestore(parts, { repository, snapshot }, job);
    }
    const options = { bucket, prefix, into, overwrites: request.overwrite, ...progressOf(job) };
    const report = await restoreObjects(repository, snapshot, parts.context, options);
    reportDamage(job, [...report.damage, ...report.kept]);
    const lostKeys = isWholeStore ? await finishRestore(parts, { repository, snapshot }, job) : 0;
    const present = report.unchanged === 0 ? '' : ` The store already had ${counted(report.unchanged, 'other')}.`;
    const summary = `Restored ${counted(report.restored, 'version')} from ${describeSnapshot(snapshot)}.${present}`;
    job.report({ summary, snapshot: statusOf(snapshot), damaged: report.damagedVersions });
    failIfIncomplete(report, { lostKeys, unreadableSnapshots: id === undefined ? damaged : [] });
  });
}

/** Returns the snapshot of an interrupted restore, so that a second call continues it even if there are newer ones. */
async function findBegun(kv: Kv, { bucket, prefix = '', into = bucket }: RestoreRequest, options: CallOptions) {
  if (into === undefined) return (await readUnfinishedRestore(kv, options))?.snapshot;
  const begun = (await readRecord(kv, bucketCodec, bucketKey(into), options))?.record.restore;
  return begun?.isNew === true || (begun?.bucket === bucket && begun?.prefix === prefix) ? begun.snapshot : undefined;
}

function failIfIncomplete(
  { damage, damagedVersions, keptVersions, unfinished }: RestoreReport,
  { lostKeys, unreadableSnapshots }: { readonly lostKeys: number; readonly unreadableSnapshots: readonly string[] },
): void {
  const problems = [
    damagedVersions > 0 &&
      `the backup is damaged and lacks ${counted(damagedVersions, 'object')}: ${examplesOf(damage, damagedVersions)}`,
    keptVersions > 0 &&
      `${counted(keptVersions, 'object differs', 'objects differ')} from the backup; add --overwrite to replace them`,
    unfinished.length > 0 && `this backup was taken before a restore of bucket ${unfinished.join(', ')} had ended`,
    lostKeys > 0 && `${counted(lostKeys, 'access key')} must be created again`,
    unreadableSnapshots.length > 0 && `${unreadableSnapshots[0]} is damaged, and may have been a later snapshot`,
  ].filter((problem) => problem !== false);
  if (problems.length === 0) return;
  const code = keptVersions > 0 && problems.length === 1 ? 'precondition_failed' : 'format.damaged';
  throw new CopysetError(code, `${problems.join('; ')}. Everything else was restored`);
}
