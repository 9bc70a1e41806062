/** The job that restores a bucket, a prefix or the whole store, and reports what it could not restore. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { RestoreRequest } from '../../../contracts/admin/backup-service.ts';
import { bucketCodec, bucketKey } from '../../../store/catalog/records/bucket.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import type { Repository } from '../repository.ts';
import { type RestoreReport, restoreObjects } from '../restore-objects.ts';
import { presentSnapshots, viewOfStore } from '../series.ts';
import { describeSnapshot, type Snapshot, shortId } from '../snapshot.ts';
import { type BackupJob, progressOf, reportDamage } from './backup-job.ts';
import { markSnapshot } from './damaged-snapshots.ts';
import type { BackupDependencies } from './dependencies.ts';
import type { Location } from './repositories.ts';
import { beginRestore, checkDestination, finishRestore, readUnfinishedRestore } from './restore-store.ts';
import { readRun } from './runs.ts';
import { chooseSnapshot, examplesOf, statusOf } from './snapshots.ts';

/** The job fails at its end if anything was left out. */
export function restore(deps: BackupDependencies, request: RestoreRequest & Location, job: BackupJob): Promise<void> {
  const { bucket, prefix, into, atMs, series } = request;
  return deps.repositories.read(request, async (repository) => {
    if (bucket !== undefined && (into ?? bucket) === bucket) await requireNoRebuild(deps.context.kv, job);
    const id = request.snapshot ?? (atMs === undefined ? await findBegun(deps.context.kv, request, job) : undefined);
    const isWholeStore = bucket === undefined;
    const view = { signal: job.signal, kv: isWholeStore ? undefined : deps.context.kv };
    const { snapshot, isNewest, damaged } = await chooseSnapshot(repository, { snapshot: id, atMs, series }, view);
    if (id === undefined && isNewest) await requireLastSnapshot(deps, repository, snapshot, job);
    if (isWholeStore) {
      await checkDestination(deps, snapshot, job);
      await beginRestore(deps, { repository, snapshot }, job);
    }
    const options = { bucket, prefix, into, addBucket: deps.addBucket, ...progressOf(job) };
    const markDamaged = () => markSnapshot(deps, { url: request.url, snapshot: snapshot.id, isDamaged: true }, job);
    const report = await restoreObjects(repository, snapshot, deps.context, options).catch(async (error: unknown) => {
      if (isCopysetError(error, 'format.damaged')) await markDamaged();
      return mentionOtherSeries(repository, snapshot, error, job);
    });
    // What the store could not read for the backup is no damage of the snapshot.
    if (report.damagedVersions > snapshot.unreadable) await markDamaged();
    reportDamage(job, [...report.damage, ...report.heldBack]);
    const lostKeys = isWholeStore ? await finishRestore(deps, { repository, snapshot }, job) : 0;
    const present = report.unchanged === 0 ? '' : ` The store already had ${counted(report.unchanged, 'other')}.`;
    const summary = `Restored ${counted(report.restored, 'version')} from ${describeSnapshot(snapshot)}.${present}`;
    job.report({
      summary,
      snapshot: statusOf(snapshot),
      damaged: report.damagedVersions,
      warnings: [...warningsOf(report, isWholeStore), ...(isWholeStore ? describeExcluded(snapshot) : [])],
    });
    // A new store usually gets its master key after the restore, so a missing key is only a warning there.
    failIfIncomplete(report, {
      lostKeys,
      needsKeys: !isWholeStore,
      unreadableSnapshots: id === undefined ? damaged : [],
    });
  });
}

/** The restore of a whole store would take a bucket of the same name for one that it has finished. */
async function requireNoRebuild(kv: Kv, options: CallOptions): Promise<void> {
  if ((await readUnfinishedRestore(kv, options)) === undefined) return;
  throw new CopysetError('precondition_failed', 'The restore of this whole store has not ended, and needs that name', {
    details: { hint: 'finish it first, or give --into with a new name' },
  });
}

/** A directory that the nodes do not share has only some snapshots, and its newest one can be weeks old. */
async function requireLastSnapshot(
  deps: BackupDependencies,
  repository: Repository,
  newest: Snapshot,
  options: CallOptions,
) {
  const { url } = repository.files;
  // The last snapshot that an old catalog knows may have been pruned in favor of newer ones.
  if (newest.atMs >= ((await readRun(deps, 'backup', options))?.goodAtMs ?? 0)) return;
  const view = await viewOfStore(repository, deps.context.kv, options);
  const { snapshot: last, series = newest.series } = view.record;
  if (last === undefined || series !== newest.series || presentSnapshots(view).has(last)) return;
  const problem = `${url} lacks snapshot ${shortId(last)}, the last one of this store`;
  const hint =
    'check that the right disk is mounted and that all nodes see the same files. To restore the older ' +
    `${describeSnapshot(newest)}, give --at ${shortId(newest.id)}`;
  throw new CopysetError('precondition_failed', problem, { details: { hint } });
}

/** What the snapshot lacks may be in the series of the store that this one replaces. Throws the error in any case. */
async function mentionOtherSeries(
  repository: Repository,
  used: Snapshot,
  error: unknown,
  options: CallOptions,
): Promise<never> {
  if (!isCopysetError(error, 'not_found')) throw error;
  const other = (await repository.snapshots(options)).snapshots.findLast(({ series }) => series !== used.series);
  if (other?.series === undefined) throw error;
  const hint = `choose another backup with --at, or another series, such as ${cmd`--series ${shortId(other.series)}`}`;
  throw new CopysetError('not_found', error.message, { details: { hint } });
}

function describeExcluded({ excludedBuckets }: Snapshot): string[] {
  return excludedBuckets === undefined ? [] : [`This backup leaves out these buckets: ${excludedBuckets.join(', ')}.`];
}

/** Returns the snapshot of an interrupted restore, so that a second call continues it even if there are newer ones. */
async function findBegun(kv: Kv, { bucket, into = bucket }: RestoreRequest, options: CallOptions) {
  if (into === undefined) return (await readUnfinishedRestore(kv, options))?.snapshot;
  return (await readRecord(kv, bucketCodec, bucketKey(into), options))?.record.restore?.snapshot;
}

function warningsOf({ undecryptable, missingKeys, lostSettings }: RestoreReport, isWholeStore: boolean): string[] {
  const keys =
    `${counted(undecryptable, 'encrypted object')} cannot be read until the server has ${missingKeys}. ` +
    'Backups contain no such keys; set master-key-file or kms-url as the original had them.';
  const store =
    'Access keys and policies are those of the snapshot, so revoke again what you have revoked since. ' +
    'Foreign targets and placement rules are not restored.';
  return [...(undecryptable > 0 ? [keys] : []), ...lostSettings, ...(isWholeStore ? [store] : [])];
}

type Circumstances = {
  readonly lostKeys: number;
  /** Whether the job fails if the server cannot decrypt some of the restored objects. */
  readonly needsKeys: boolean;
  readonly unreadableSnapshots: readonly string[];
};

function failIfIncomplete(
  { damage, damagedVersions, heldBack, undecryptable, missingKeys, unfinished }: RestoreReport,
  { lostKeys, needsKeys, unreadableSnapshots }: Circumstances,
): void {
  const problems = [
    damagedVersions > 0 &&
      `the backup is damaged and lacks ${counted(damagedVersions, 'object')}: ${examplesOf(damage, damagedVersions)}`,
    needsKeys &&
      undecryptable > 0 &&
      `${counted(undecryptable, 'restored object')} cannot be read without ${missingKeys}`,
    heldBack.length > 0 && `the last files of incomplete folders were held back, such as ${heldBack[0]?.key}`,
    unfinished.length > 0 &&
      `this backup was taken before a restore of bucket ${unfinished.join(', ')} had ended with all its objects`,
    lostKeys > 0 && `${counted(lostKeys, 'access key')} must be created again`,
    unreadableSnapshots.length > 0 && `${unreadableSnapshots[0]} is damaged, and may have been a later snapshot`,
  ].filter((problem) => problem !== false);
  if (problems.length === 0) return;
  const code = damagedVersions + unreadableSnapshots.length === 0 ? 'precondition_failed' : 'format.damaged';
  const isPartial = damagedVersions + heldBack.length + unfinished.length > 0;
  const caution = isPartial ? '. Do not sync it with --delete, which would remove the objects that it lacks' : '';
  throw new CopysetError(code, `${problems.join('; ')}. Everything else was restored${caution}`);
}
