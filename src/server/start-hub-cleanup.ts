/** Starts the job that removes what interrupted uploads have left in hubs. One node of a site runs it. */
import { systemClock as clock } from '../base/clock.ts';
import { systemRandom as random } from '../base/random.ts';
import { BackgroundJob } from '../jobs/background-job.ts';
import type { Duties } from '../maintenance/duties.ts';
import type { ObjectStore } from '../object/store.ts';
import type { Log } from '../observe/log.ts';

const minuteMs = 60_000;

type Parts = { readonly duties: Duties; readonly log: Log };

export function startHubCleanup(store: ObjectStore, { duties, log }: Parts): BackgroundJob {
  const round = async (signal: AbortSignal) => {
    // A server that has just started has more urgent work.
    await clock.sleep(10 * minuteMs, { signal });
    if (!duties.isCoordinator()) return;
    const { removeLeftovers } = await import('../hub/changes/leftovers.ts');
    await removeLeftovers({ store, clock, random, signal });
  };
  return new BackgroundJob({ name: 'cleanup of hubs', clock, log, pauseMs: 350 * minuteMs, round });
}
