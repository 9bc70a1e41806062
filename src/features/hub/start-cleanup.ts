/** Starts the job that removes what interrupted uploads have left in hubs. One node of a site runs it. */

import { systemClock as clock } from '../../base/clock.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import type { JobRules, Round } from '../../base/jobs/runner.ts';
import { systemRandom as random } from '../../base/random.ts';
import { dayMs, hourMs } from '../../base/units.ts';
import type { Host } from '../../store/admin/feature.ts';
import { RecentConfirmation } from '../../store/catalog/stored.ts';
import type { ObjectStore } from '../../store/object/store.ts';

const minuteMs = 60_000;

export function startHubCleanup({ stack, storage, runner, jobs, metrics, log }: Host, store: ObjectStore): void {
  const runs = metrics.counter('copyset_hub_cleanups_total', 'Runs of the job that removes leftovers, by result.');
  for (const result of ['ok', 'failed']) runs.with({ result }).add(0);
  const onSkipped = (error: Error) => log.warn('The cleanup of hubs has skipped a repository or a bucket.', { error });
  const confirmation = new RecentConfirmation(storage.context);
  const round: Round = async ({ signal }) => {
    const { cleanupPosition, removeLeftovers } = await import('./changes/leftovers.ts');
    const nowMs = storage.context.stamps.passedMs();
    const position = cleanupPosition(storage.context);
    const work = (progress: JobControl) =>
      removeLeftovers({ store, clock, random, signal, progress, nowMs, onSkipped, confirmation, position });
    try {
      await jobs.finished(jobs.start({ kind: 'hub-cleanup', unit: 'buckets', inBackground: true }, work));
      runs.with({ result: 'ok' }).add(1);
    } catch (error) {
      runs.with({ result: 'failed' }).add(1);
      throw error;
    }
  };
  const rules: JobRules = {
    on: 'coordinator',
    // An old copy of the catalog may list a commit as unfinished that was finished since.
    withOldCatalog: 'pause',
    // A server that has just started has more urgent work.
    firstPauseMs: 10 * minuteMs,
    pauseMs: 6 * hourMs,
    advancedAtMs: () => jobs.advancedAtMs('hub-cleanup'),
    stalledAfterMs: dayMs,
  };
  stack.use(runner.every('cleanup of hubs', rules, round));
}
