/**
 * Keeps following a job after the connection to the server was closed. Jobs run in the server, so the command asks for
 * the progress of the same job. If the server no longer has that job, or another node answers, a call that continues
 * earlier work is sent again.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { AdminService, JobProgress } from '../../contracts/admin/contract.ts';

type JobCall = (input: never, options?: CallOptions) => AsyncIterable<JobProgress>;

/** A second call of these operations continues the work of the first. */
const repeatable = [
  'drainVolume',
  'retireVolume',
  'replaceVolume',
  'forgetVolume',
  'healVolume',
  'drainNode',
  'replaceNode',
  'forgetNode',
  'placeBucket',
  'rewrapKeys',
  'scrub',
] as const;

/** These jobs are followed again, but never started a second time. */
const unrepeatable = ['rejoinBucket', 'verifyCatalog', 'rebuildCatalog', 'followJob'] as const;

/** The pauses before the attempts to reach a server again. They begin anew whenever progress has arrived. */
const pausesMs = [100, 200, 400, 800, 1_600];

export function resumingJobs(service: AdminService): AdminService {
  const resuming = [...repeatable, ...unrepeatable].map((name) => {
    const call: JobCall = (input, options = {}) => {
      // The job `repair` only watches the repair of all nodes.
      const isRepair = name === 'followJob' && (input as { readonly job: string }).job === 'repair';
      const mayRepeat = isRepair || repeatable.some((each) => each === name);
      return follow({ service, start: () => service[name](input, options), mayRepeat }, options);
    };
    return [name, call] as const;
  });
  return { ...service, ...Object.fromEntries(resuming) };
}

type Following = {
  readonly service: AdminService;
  readonly start: () => AsyncIterable<JobProgress>;
  readonly mayRepeat: boolean;
};

async function* follow(following: Following, options: CallOptions): AsyncGenerator<JobProgress> {
  let last: JobProgress | undefined;
  let source = following.start();
  const seen = new Set<string>();
  for (let failures = 0; ; failures++) {
    try {
      for await (const progress of source) {
        last = progress;
        failures = 0;
        yield withoutSeen(progress, seen);
      }
      return;
    } catch (error) {
      const isUnderWay = last !== undefined || failures > 0;
      if (!isCopysetError(error, 'closed') && !(isUnderWay && isCopysetError(error, 'not_serving'))) throw error;
      if (last !== undefined && last.state !== 'running') return;
      const pauseMs = pausesMs[failures];
      if (pauseMs === undefined || (last === undefined && !following.mayRepeat)) throw lostTrack(following, error);
      await systemClock.sleep(pauseMs, options);
      source = resume(following, last, options);
    }
  }
}

async function* resume(following: Following, last: JobProgress | undefined, options: CallOptions) {
  try {
    for await (const progress of last ? following.service.followJob({ job: last.id }, options) : []) {
      // Each process numbers its jobs, so another job can have the same id.
      if (progress.startedAtMs !== last?.startedAtMs) break;
      yield progress;
      if (progress.state !== 'running') return;
    }
  } catch (error) {
    if (!isCopysetError(error, 'not_found', 'access.denied')) throw error;
  }
  if (!following.mayRepeat) throw new CopysetError('closed', `the server no longer has the job ${last?.id}`);
  yield* following.start();
}

/** A job that is followed again reports all its findings again. */
function withoutSeen({ findings = [], ...progress }: JobProgress, seen: Set<string>): JobProgress {
  const fresh = findings.filter((finding) => !seen.has(JSON.stringify(finding)));
  for (const finding of fresh) seen.add(JSON.stringify(finding));
  return fresh.length === 0 ? progress : { ...progress, findings: fresh };
}

function lostTrack({ mayRepeat }: Following, cause: CopysetError): CopysetError {
  const hint = mayRepeat
    ? 'run this command again when a server answers; it continues the work'
    : '`copyset status` shows whether the job is still running';
  return new CopysetError('closed', `the connection to the job was lost: ${cause.message}`, {
    cause,
    details: { hint },
  });
}
