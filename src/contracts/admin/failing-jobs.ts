/** Describes the background jobs that keep failing or make no progress, for the `status` of a site or an edge. */

import type { FailingJob } from '../../base/jobs/runner.ts';
import { type Issue, issue } from './issues.ts';

/** One cause can make every job of every node fail. The metrics also have the jobs that `status` leaves out. */
export const maxListedJobs = 10;

export function jobIssues(jobs: readonly (FailingJob & { readonly node?: string | undefined })[]): Issue[] {
  return jobs.slice(0, maxListedJobs).map(({ name, subject, code, reason, node }) => {
    const place = node === undefined ? '' : ` on node ${node}`;
    const job = `The background job "${name}"${subject && ` (${subject})`}${place}`;
    const message =
      code === 'stalled'
        ? `${job} has made ${reason}. Look for a disk or a server that hangs. If there is none, restart the process.`
        : `${job} keeps failing: ${reason.replace(/\.$/, '')}. It continues by itself once the cause is removed.`;
    return issue('job.failing', { node, job: name, errorCode: code }, message);
  });
}

/** The error of a job can quote anything in the store, so this function keeps only the job's name and the code. */
export function withoutJobDetails(shown: Issue): Issue {
  if (shown.code !== 'job.failing') return shown;
  const { job, errorCode } = shown.about;
  const message = `The background job "${job}" is failing (${errorCode}). Only a full administrator can see why.`;
  return { ...shown, message };
}
