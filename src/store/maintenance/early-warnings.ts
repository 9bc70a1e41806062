/** Starts the jobs that look for trouble before it causes a failure: slow parts, failing disks and growth. */

import type { JobRules, JobRunner } from '../../base/jobs/runner.ts';
import type { Observations } from '../../contracts/admin/early-warnings.ts';
import type { Duties } from './duties.ts';
import { FailingDisks, type FailingDisksOptions } from './failing-disks.ts';
import { GrowthRecorder } from './growth.ts';
import { SlowWatch, type SlowWatchOptions } from './slow-watch.ts';

type EarlyWarningOptions = SlowWatchOptions &
  FailingDisksOptions & {
    readonly runner: JobRunner;
    readonly duties: Duties;
  };

export type EarlyWarningJobs = { observations(): Observations; stop(): Promise<void> };

const maxPauseMs = 30_000;
/** A part is compared with its peers at least this often before it is reported. */
const roundsPerWarning = 5;

export function startEarlyWarnings(options: EarlyWarningOptions): EarlyWarningJobs {
  const { storage, duties, warnAfterMs, diskErrors } = options;
  const pauseMs = Math.min(maxPauseMs, warnAfterMs / roundsPerWarning);
  diskErrors.registry = storage.registry;
  const slowWatch = new SlowWatch(options);
  const failingDisks = new FailingDisks(options);
  const growth = new GrowthRecorder(storage, duties);
  const jobs = options.runner.group();
  const rules: JobRules = { on: 'every-node', withOldCatalog: 'run', pauseMs };
  jobs.every('search for slow parts', rules, async () => slowWatch.round());
  jobs.every('failing disks', rules, ({ signal }) => failingDisks.round(signal));
  jobs.every('growth history', rules, ({ signal }) => growth.round(signal));
  return {
    observations: () => ({ slow: slowWatch.slow, diskErrors: failingDisks.statuses() }),
    stop: () => jobs.stop(),
  };
}
