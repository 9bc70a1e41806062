/** Starts and follows jobs. A job continues on the server when the user leaves the page. */
import { useQueries } from '@tanstack/react-query';
import { useLocation } from 'wouter';
import type { BackupProgress } from '../../src/contracts/admin/backup-service.ts';
import type { JobProgress } from '../../src/contracts/admin/contract.ts';
import { withVolumeNames } from '../../src/contracts/admin/volume-names.ts';
import { streamAdmin, useStatus } from './admin.ts';
import { changeKeptJobs, type KeptJob, keyOfJob, useKeptJobs, withReport } from './kept-jobs.ts';
import { refresh } from './query-client.ts';
import { ApiError, isDenied, NeedsForce } from './request.ts';
import { useSession } from './session.ts';

type Open = (signal: AbortSignal) => AsyncIterable<BackupProgress>;

export type FollowedJob = {
  /** The jobs that the user has started on this page and has not dismissed, newest first. */
  readonly kept: readonly KeptJob[];
  /** Resolves when the job is at work, and rejects if it fails before that. The reports continue to arrive. */
  readonly start: (open: Open) => Promise<void>;
  readonly dismiss: (job: KeptJob) => void;
};

/** A dialog waits this long for a job that is preparing. A later refusal appears among the results. */
const maxPreparationMs = 15_000;
/** A browser opens only six connections to a server, so the older jobs are polled. */
const maxStreams = 2;
const pollMs = 1500;

const streams = new Map<AbortController, string | undefined>();

export function useJob({ ofAllPages = false } = {}): FollowedJob {
  const [page] = useLocation();
  const user = useSession().name;
  const volumes = useStatus().data?.volumes ?? [];
  const all = useKeptJobs(user);
  useQueries({
    queries: all
      .filter(({ progress, isUnknown }) => progress.state === 'running' && !isUnknown)
      .map((job) => ({
        queryKey: ['job', keyOfJob(job.progress)],
        queryFn: ({ signal }: { readonly signal: AbortSignal }) => poll(user, job, signal).then(() => null),
        refetchInterval: pollMs,
      })),
  });
  return {
    kept: all.filter((job) => ofAllPages || job.page === page),
    start: (open) => start(open, { user, page, name: (text) => withVolumeNames(text, volumes) }),
    dismiss: ({ progress }) => changeKeptJobs(user, (jobs) => without(jobs, keyOfJob(progress))),
  };
}

function without(jobs: readonly KeptJob[], ...keys: readonly (string | undefined)[]): KeptJob[] {
  return jobs.filter(({ progress }) => !keys.includes(keyOfJob(progress)));
}

/** Does not bring back a job that was dismissed meanwhile, or whose end another tab has seen. */
function update(user: string, job: KeptJob): void {
  const isSame = ({ progress }: KeptJob) =>
    progress.state === 'running' && keyOfJob(progress) === keyOfJob(job.progress);
  changeKeptJobs(user, (jobs) => jobs.map((each) => (isSame(each) ? job : each)));
}

/** `name` replaces the ids of volumes in a text. */
type Starter = { readonly user: string; readonly page: string; readonly name: (text: string) => string };

function start(open: Open, { user, page, name }: Starter): Promise<void> {
  const stop = new AbortController();
  if (streams.size >= maxStreams) streams.keys().next().value?.abort();
  streams.set(stop, undefined);
  const started = Promise.withResolvers<void>();
  let isWaiting = true;
  const release = () => {
    isWaiting = false;
    started.resolve();
  };
  const follow = async () => {
    let job: KeptJob | undefined;
    for await (const report of open(stop.signal)) {
      // While a backup waits for another job, it gets the reports of that one.
      const [earlier, key] = [streams.get(stop), keyOfJob(report)];
      if (isWaiting && report.isPreparing && report.state === 'failed') {
        changeKeptJobs(user, (jobs) => without(jobs, earlier));
        throw refusalOf(report, name);
      }
      const next = withReport(earlier === key && job !== undefined ? job : { page }, report);
      if (earlier === key) update(user, next);
      else changeKeptJobs(user, (jobs) => [next, ...without(jobs, earlier, key)]);
      job = next;
      streams.set(stop, key);
      if (report.isPreparing) setTimeout(release, maxPreparationMs);
      else release();
    }
    release();
    void refresh();
  };
  // If the stream breaks after the start, polling takes over.
  void follow()
    .catch(started.reject)
    .finally(() => streams.delete(stop));
  return started.promise;
}

function refusalOf({ error = '', errorCode: code = 'bug', errorParts }: JobProgress, name: Starter['name']) {
  const { problem = error, advice, losses } = errorParts ?? {};
  return losses === undefined
    ? new ApiError(500, code, name(problem), advice)
    : new NeedsForce(500, { code, message: name(error), details: {} }, losses.map(name));
}

/** The first report to a new follower has all findings so far. */
async function poll(user: string, job: KeptJob, signal: AbortSignal): Promise<void> {
  const key = keyOfJob(job.progress);
  if (streams.values().some((each) => each === key)) return;
  const report = await currentReport(job.progress.id, signal);
  const isKnown = report !== undefined && keyOfJob(report) === key;
  update(user, isKnown ? withReport({ page: job.page }, report) : { ...job, isUnknown: true });
  if (report?.state !== 'running') void refresh();
}

async function currentReport(job: string, signal: AbortSignal): Promise<JobProgress | undefined> {
  try {
    for await (const report of streamAdmin('followJob', { job }, signal)) return report;
  } catch (error) {
    if (!isDenied(error) && !(error instanceof ApiError && error.code === 'not_found')) throw error;
  }
  return undefined;
}
