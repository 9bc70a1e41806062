/** Starts the jobs that look for trouble before it causes a failure: slow parts, failing disks and growth. */

import { BackgroundJob } from '../../base/jobs/background-job.ts';
import type { Observations } from '../../clients/admin/early-warnings.ts';
import type { Duties } from './duties.ts';
import { FailingDisks, type FailingDisksOptions } from './failing-disks.ts';
import { GrowthRecorder } from './growth.ts';
import { SlowWatch, type SlowWatchOptions } from './slow-watch.ts';

type EarlyWarningOptions = SlowWatchOptions & FailingDisksOptions & { readonly duties: Duties };

export type EarlyWarningJobs = { observations(): Observations; stop(): Promise<void> };

const maxPauseMs = 30_000;
/** A part is compared with its peers at least this often before it is reported. */
const roundsPerWarning = 5;

export function startEarlyWarnings(options: EarlyWarningOptions): EarlyWarningJobs {
  const { storage, duties, log, warnAfterMs, diskErrors } = options;
  const { clock } = storage.repair;
  const pauseMs = Math.min(maxPauseMs, warnAfterMs / roundsPerWarning);
  diskErrors.registry = storage.registry;
  const slowWatch = new SlowWatch(options);
  const failingDisks = new FailingDisks(options);
  const growth = new GrowthRecorder(storage, duties);
  const jobs = [
    new BackgroundJob({ name: 'search for slow parts', clock, log, pauseMs, round: async () => slowWatch.round() }),
    new BackgroundJob({ name: 'failing disks', clock, log, pauseMs, round: (signal) => failingDisks.round(signal) }),
    new BackgroundJob({ name: 'growth history', clock, log, pauseMs, round: (signal) => growth.round(signal) }),
  ];
  return {
    observations: () => ({ slow: slowWatch.slow, diskErrors: failingDisks.statuses() }),
    stop: async () => void (await Promise.all(jobs.map((job) => job.stop()))),
  };
}
