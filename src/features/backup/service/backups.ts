/**
 * The backups of a running server: the operations of the admin API, and the schedule that calls them.
 *
 * A site runs one backup, pruning or drill at a time. That only avoids wasted work, because the jobs also fence each
 * other in the catalog. Restores into different buckets run beside each other and beside a backup, but nothing is
 * pruned meanwhile.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { JobRunner } from '../../../base/jobs/runner.ts';
import { dayMs } from '../../../base/units.ts';
import type { BackupLocation, BackupProgress, BackupService } from '../../../contracts/admin/backup-service.ts';
import type { JobKind, JobProgress } from '../../../contracts/admin/contract.ts';
import { SavedBucketNames } from '../contents.ts';
import { type BackupJob, type StartedJob, startJob, throwWithAdvice } from './backup-job.ts';
import { checkRepository } from './check-repository.ts';
import { withMarks } from './damaged-snapshots.ts';
import type { BackupDependencies } from './dependencies.ts';
import { backUp, drill, pruneBackups } from './operations.ts';
import type { Location } from './repositories.ts';
import { restore } from './restore.ts';
import { readUnfinishedRestore } from './restore-store.ts';
import { type BackupReport, changeRun, readRun, reportBackups } from './runs.ts';
import { drillDueMs, isBackupDue, isPruningDue, withoutFutureDates } from './schedule.ts';
import { chooseSnapshot, listSnapshots } from './snapshots.ts';

/** A scheduled drill reads this percentage of the data, and chooses a different part each time. */
const drillPercent = 5;

/** For each kind of job, the kinds that it cannot run beside. */
const exclusions = {
  backup: ['backup', 'prune', 'drill'],
  drill: ['backup', 'prune', 'drill'],
  prune: ['backup', 'prune', 'drill', 'restore'],
  restore: ['prune'],
} as const satisfies Partial<Record<JobKind, readonly JobKind[]>>;

/** Each restore needs memory for its blocks, and a scratch file with the records of its snapshot. */
const maxRestoresOfNode = 4;

type Kind = keyof typeof exclusions;
/** `bucket` is the one that a restore fills, unless that is a whole store. */
type Subject = { readonly kind: Kind; readonly bucket?: string };
type Running = StartedJob & { readonly request: string; readonly stop: AbortController };
type Work<Request> = (deps: BackupDependencies, request: Request, job: BackupJob) => Promise<void>;

/** A scheduled job does not wait for another one. The schedule tries again later. */
type FollowOptions = CallOptions & { readonly isScheduled?: boolean };

const checkScheduleEveryMs = 1_000;
const repositoryChecks = { pauseMs: 60_000, retryMs: 5_000 };
const waitForOtherJobMs = 500;

export class Backups {
  readonly service: BackupService;
  readonly #deps: BackupDependencies;
  readonly #running = new Map<string, Running>();
  readonly #stopping = new AbortController();
  readonly #background: JobRunner;
  #hasTriedBackup = false;

  constructor(deps: BackupDependencies, runner: JobRunner) {
    const { settings, jobs } = deps;
    const { kv } = deps.context;
    const bucketNames = new SavedBucketNames();
    this.#deps = deps;
    this.service = {
      createBackup: ({ newRepository = false, ...given }, options) =>
        this.#follow({ kind: 'backup' }, backUp, { ...this.#locate(given), newRepository }, options),
      listBackups: async (given, options = {}) =>
        deps.repositories.read(this.#locate(given), async (repository) =>
          withMarks(deps, await listSnapshots(repository, { ...options, kv }), options),
        ),
      listSnapshotBuckets: async (choice, options = {}) =>
        deps.repositories.read(this.#locate({}), async (repository) =>
          bucketNames.of(repository, (await chooseSnapshot(repository, choice, options)).snapshot, options),
        ),
      verifyBackup: ({ percent = 100, ...choice }, options) =>
        this.#follow({ kind: 'drill' }, drill, { ...this.#locate({}), ...choice, percent }, options),
      pruneBackups: ({ dryRun = false, force = false, ...given }, options: FollowOptions = {}) => {
        this.#requireKeyForOtherUrl(given);
        const request = { ...this.#locate(given), dryRun, force, isScheduled: options.isScheduled === true };
        return this.#follow({ kind: 'prune' }, pruneBackups, request, options);
      },
      restoreBackup: (request, options) =>
        this.#follow(
          restoreOf(request.into ?? request.bucket),
          restore,
          { ...request, ...this.#locate(request) },
          options,
        ),
      cancelRestore: ({ bucket }, options = {}) => this.#cancel(restoreOf(bucket), options),
    };
    this.#background = runner.group();
    if (settings.backupUrl === undefined) return;
    const advancedAtMs = () => jobs.advancedAtMs('backup', 'drill', 'prune');
    // An outdated state must not become the newest snapshot. `#readRun` says why every node takes part.
    this.#background.every(
      'backup',
      { on: 'every-node', withOldCatalog: 'pause', pauseMs: checkScheduleEveryMs, advancedAtMs, stalledAfterMs: dayMs },
      (call) => this.#runWhatIsDue({ ...call, isScheduled: true }),
    );
    this.#background.every(
      'check of the backup repository',
      { on: 'every-node', withOldCatalog: 'pause', ...repositoryChecks },
      (call) => this.#checkRepository(call),
    );
  }

  report(options: CallOptions): Promise<BackupReport> {
    return reportBackups(this.#deps, options);
  }

  /** Ends the schedule and the running jobs. */
  async stop(): Promise<void> {
    await this.#background.stop();
    this.#stopping.abort(new CopysetError('closed', 'the server is stopping'));
    for (const { stop } of this.#running.values()) stop.abort(this.#stopping.signal.reason);
    await Promise.allSettled([...this.#running.values()].map(({ id }) => this.#deps.jobs.finished(id)));
    await this.#deps.repositories.close();
  }

  /** `status` shows only the message of a failing job, so that must have the advice. */
  async #checkRepository(call: CallOptions): Promise<void> {
    const { repositories, context } = this.#deps;
    await repositories
      .read(this.#locate({}), (repository) => checkRepository(repository, context.kv, call))
      .catch(throwWithAdvice);
  }

  async #cancel(subject: Subject, options: CallOptions): Promise<{ readonly wasRunning: boolean }> {
    const running = this.#running.get(keyOf(subject));
    if (running !== undefined) {
      running.stop.abort(new CopysetError('request.aborted', 'the restore was cancelled'));
      let last: BackupProgress | undefined;
      for await (const progress of running.follow(options)) last = progress;
      return { wasRunning: last?.state !== 'done' };
    }
    const other = (await this.#deps.jobsElsewhere(options)).find((job) => keyOf(job) === keyOf(subject));
    if (other === undefined) return { wasRunning: false };
    throw new CopysetError('precondition_failed', `the restore goes on, because it runs on node ${other.node}`, {
      details: { hint: 'repeat the command on that node, and press Ctrl-C there' },
    });
  }

  /**
   * Under another URL, the store has noted no snapshots, so a server that hides them could make it delete their data.
   */
  #requireKeyForOtherUrl({ url, secret }: BackupLocation): void {
    if (url === undefined || url === this.#deps.settings.backupUrl || secret !== undefined) return;
    throw new CopysetError('request.invalid', 'to prune elsewhere than at backup-url, give --backup-key-file');
  }

  #locate(given: BackupLocation): Location {
    const { backupUrl, backupSecret } = this.#deps.settings;
    const { url = backupUrl, secret = backupSecret } = given;
    if (url !== undefined && secret !== undefined) return { url, secret };
    const problem = url === undefined ? 'this store has no backup-url; name a URL' : 'the key is missing';
    throw new CopysetError('request.invalid', `${problem}, and give its key file with --backup-key-file`);
  }

  /**
   * Starts a job, or joins the running one if it has the same request. A backup is never joined, because it must have
   * everything that was written before this call. While another job is in the way, this reports that job's progress.
   */
  async *#follow<Request>(
    subject: Subject,
    work: Work<Request>,
    given: Request,
    { isScheduled = false, ...options }: FollowOptions = {},
  ): AsyncGenerator<BackupProgress> {
    const { jobs, jobsElsewhere, clock } = this.#deps;
    const request = JSON.stringify(given);
    const { kind } = subject;
    const key = keyOf(subject);
    for (; ; await clock.sleep(waitForOtherJobMs, options)) {
      const elsewhere = await jobsElsewhere(options);
      throwIfAborted(this.#stopping.signal);
      const same = this.#running.get(key);
      if (kind !== 'backup' && same?.request === request) return yield* same.follow(options);
      const other = findConflictingJob(subject, jobs.running(), elsewhere);
      if (other === undefined) break;
      if (isScheduled) return;
      yield other;
    }
    const stop = new AbortController();
    const started = startJob(jobs, { ...subject, unit: kind === 'prune' ? 'packs' : 'bytes' }, (job) =>
      work(this.#deps, given, { ...job, signal: stop.signal }).finally(() => this.#running.delete(key)),
    );
    this.#running.set(key, { ...started, request, stop });
    yield* started.follow(options);
  }

  async #runWhatIsDue(options: FollowOptions): Promise<void> {
    const deps = this.#deps;
    const { settings, context } = deps;
    const [backup, lastDrill] = [await this.#readRun('backup', options), await this.#readRun('drill', options)];
    if (backup === undefined || lastDrill === undefined || !deps.isCoordinator()) return;
    const nowMs = context.stamps.nowMs();
    const isDrillDue = (drillDueMs(settings.drillSchedule, lastDrill, backup) ?? Infinity) <= nowMs;
    const needsBackup = isBackupDue(settings.backupSchedule, backup, nowMs);
    if (!isDrillDue && !needsBackup) return;
    // An incomplete state must not become the newest snapshot by itself.
    if ((await readUnfinishedRestore(deps.context.kv, options)) !== undefined) return;
    // A drill goes first, because a backup that takes longer than its period would otherwise leave no time for it.
    // After a start it does not, or restarts that keep interrupting a long drill would prevent all backups.
    if (isDrillDue && (this.#hasTriedBackup || !needsBackup)) {
      await this.#logged(this.service.verifyBackup({ percent: drillPercent }, options));
      return;
    }
    const { result, errorCode } = (await this.#logged(this.service.createBackup({}, options))) ?? {};
    this.#hasTriedBackup = true;
    const isDue = result !== undefined && isPruningDue(await readRun(deps, 'prune', options), context.stamps.nowMs());
    // After any other failure, the packs of the failed backup are kept for the next attempt.
    if (isDue || errorCode === 'disk.full') await this.#logged(this.service.pruneBackups({}, options));
  }

  /**
   * Every node creates a missing record, so that backups become overdue even if the coordinator has no schedule. Only
   * the coordinator removes dates in the future, because its clock is not wrong. Resolves with undefined after a
   * change.
   */
  async #readRun(kind: 'backup' | 'drill', options: CallOptions) {
    const run = await readRun(this.#deps, kind, options);
    const { context, isCoordinator } = this.#deps;
    if (run !== undefined && (!isCoordinator() || withoutFutureDates(run, context.stamps.nowMs()) === run)) return run;
    await changeRun(this.#deps, { kind, ...this.#locate({}), change: (same) => same }, options);
    return undefined;
  }

  /** Waits for the job, and resolves with its last report. */
  async #logged(job: AsyncIterable<BackupProgress>): Promise<BackupProgress | undefined> {
    const { log } = this.#deps;
    for await (const report of job) {
      const { kind, state, error, result } = report;
      if (state === 'running') continue;
      if (state === 'done') log.info('Scheduled job is done.', { job: kind, result: result?.summary });
      else log.warn('Scheduled job has failed.', { job: kind, reason: error });
      return report;
    }
    return undefined;
  }
}

function restoreOf(bucket: string | undefined): Subject {
  return { kind: 'restore', ...(bucket !== undefined && { bucket }) };
}

function keyOf({ kind, bucket = '' }: Pick<JobProgress, 'kind' | 'bucket'>): string {
  return `${kind} ${bucket}`;
}

/** Returns a job on this node or another one that must end first. */
function findConflictingJob(subject: Subject, here: readonly JobProgress[], elsewhere: readonly JobProgress[]) {
  const excluded: readonly JobKind[] = exclusions[subject.kind];
  const other = [...here, ...elsewhere].find((job) => excluded.includes(job.kind) || keyOf(job) === keyOf(subject));
  if (other !== undefined || subject.kind !== 'restore') return other;
  return here.filter(({ kind }) => kind === 'restore')[maxRestoresOfNode - 1];
}
