/**
 * In a protected pair, the group's home follows the active site. Edges and targets move to the survivor once their site
 * has been silent for a minute, because a target must be scanned after each move. No bucket is forced here.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { throwIfBug } from '../../../../base/errors.ts';
import type { JobRunner } from '../../../../base/jobs/runner.ts';
import type { Log } from '../../../../base/observe/log.ts';
import { failOverUnattended } from './service.ts';
import type { FailoverDependencies } from './steps.ts';

type Dependencies = FailoverDependencies & { readonly log: Log };

const pauseMs = 1_000;
const maxSilenceMs = 60_000;

/** Starts the job. It stops with the runner. */
export function watchPartner(deps: Dependencies, jobs: JobRunner): void {
  const { group, replication, clock } = deps;
  const rules = { on: 'coordinator', withOldCatalog: 'run', pauseMs, stalledAfterMs: 10 * maxSilenceMs } as const;
  let nextAttemptMs = 0;
  jobs.every('failover of the partner', { ...rules, isUrgent: true }, async (call) => {
    const state = await replication.partnerState(call);
    const status = state && (await group.status(call));
    const partner = status?.sites.find(({ standby }) => standby === status.self);
    if (state === undefined || status === undefined || partner === undefined) return;
    const isLost = partner.state === 'unreachable' && partner.isRefusing !== true;
    // Force loses no key here, because the partner has acknowledged no change that the active site lacks.
    if (status.home === partner.name && (isLost ? state.isAlone : status.formerActiveSite === partner.name))
      await group.takeOver({ force: state.isAlone, isTemporary: true }, call).catch(throwIfBug);
    if (!isLost || state.silentMs < maxSilenceMs || clock.monotonicMs() < nextAttemptMs) return;
    // The steps that fail are tried again after another minute.
    nextAttemptMs = clock.monotonicMs() + maxSilenceMs;
    await takeAttachments(deps, partner.name, call);
  });
}

async function takeAttachments(deps: Dependencies, from: string, options: CallOptions): Promise<void> {
  if (!(await deps.attachments.list(options)).some(({ site }) => site === from)) return;
  for await (const { isPlan, steps } of failOverUnattended(deps, from, options))
    for (const { what, name, to, result, error } of isPlan ? [] : steps)
      deps.log.warn('A step of a failover has run, because a site is silent.', {
        what,
        name,
        from,
        to,
        result,
        error,
      });
}
