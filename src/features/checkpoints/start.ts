/** Starts the job that applies the checkpoint rules, and reports what it has found. */

import type { JobRules } from '../../base/jobs/runner.ts';
import { dayMs } from '../../base/units.ts';
import type { Feature, Host } from '../../store/admin/feature.ts';
import { checkpointHealth } from './health.ts';
import { CheckpointPasses, roundPauseMs } from './passes.ts';
import { type ReadableDependencies, readabilityCheck } from './readable.ts';

export function startCheckpoints(
  host: ReadableDependencies & Pick<Host, 'stack' | 'runner' | 'log' | 'metrics'>,
): Feature {
  const { stack, storage, runner, log, metrics } = host;
  const { context } = storage;
  const passes = new CheckpointPasses({ context, log, metrics, requireReadable: readabilityCheck(host) });
  const rules: JobRules = {
    on: 'coordinator',
    // An old copy of the catalog may have rules that were removed since.
    withOldCatalog: 'pause',
    onPause: () => passes.forget(),
    pauseMs: () => (passes.hasBuckets ? roundPauseMs.withRules : roundPauseMs.withoutRules),
    stalledAfterMs: dayMs,
  };
  stack.use(runner.every('checkpoints', rules, (call, control) => passes.round({ ...call, ...control })));
  return {
    service: {},
    report: async (buckets, call) => {
      const { statuses, issues } = await checkpointHealth(context.kv, buckets, call);
      return { fields: { checkpoints: statuses }, issues };
    },
  };
}
