/** Runs work on backups as jobs whose last report has a result. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import type { JobControl, JobRequest, Jobs } from '../../../base/jobs/jobs.ts';
import type { BackupProgress, BackupResult } from '../../../contracts/admin/backup-service.ts';
import type { Damage } from '../snapshot.ts';

export type BackupJob = JobControl & { report(result: BackupResult): void };

export type StartedJob = {
  readonly id: string;
  follow(options?: CallOptions): AsyncIterable<BackupProgress>;
};

export function startJob(jobs: Jobs, request: JobRequest, work: (job: BackupJob) => Promise<void>): StartedJob {
  let result: BackupResult | undefined;
  const report = (reported: BackupResult) => {
    result = reported;
  };
  const outcome = () => ({ result });
  const id = jobs.start({ ...request, outcome }, (job) => work({ ...job, report }).catch(throwWithAdvice));
  return { id, follow: (options) => jobs.follow(id, options) };
}

/** The command line and `status` show only the message of a job's error, so the advice must be part of the message. */
export function messageOf(thrown: unknown): string {
  const { message, details } = toCopysetError(thrown);
  return typeof details.hint === 'string' ? `${message}; ${details.hint}` : message;
}

export function throwWithAdvice(cause: unknown): never {
  const { code, message, details } = toCopysetError(cause);
  const parts = typeof details.hint === 'string' ? { problem: message, advice: details.hint } : {};
  throw new CopysetError(code, messageOf(cause), { cause, details: parts });
}

/** The options with which an operation on a repository reports its progress to a job. */
export function progressOf(job: JobControl) {
  let reported = 0;
  const onProgress = ({ done, total }: { readonly done: number; readonly total?: number | undefined }) => {
    job.advance(done - reported);
    reported = done;
    if (total !== undefined) job.expect(Math.max(0, total - done));
  };
  return { signal: job.signal, onProgress };
}

export function nameOf({ bucket, key, versionId }: Damage): string {
  return `s3://${bucket}/${key}${versionId === 'null' ? '' : ` (version ${versionId})`}`;
}

export function reportDamage(job: JobControl, damage: readonly Damage[]): void {
  for (const each of damage) job.find({ where: nameOf(each), problem: each.problem });
}
