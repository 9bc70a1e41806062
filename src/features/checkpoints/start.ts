/** Starts the job that applies the checkpoint rules, and reports what it has found. */

import type { Feature, Host } from '../../api/admin/feature.ts';
import { BackgroundJob } from '../../base/jobs/background-job.ts';
import { checkpointHealth } from './health.ts';
import { CheckpointPasses } from './passes.ts';

const roundPauseMs = { withRules: 500, withoutRules: 3_000 };

export function startCheckpoints(host: Pick<Host, 'stack' | 'storage' | 'duties' | 'log' | 'metrics'>): Feature {
  const { stack, storage, duties, log, metrics } = host;
  const { context } = storage;
  const passes = new CheckpointPasses({ context, log, metrics });
  const job = new BackgroundJob({
    name: 'checkpoints',
    clock: context.clock,
    log,
    get pauseMs() {
      return passes.hasBuckets ? roundPauseMs.withRules : roundPauseMs.withoutRules;
    },
    // An old copy of the catalog may have rules that were removed since.
    round: async (signal) =>
      duties.isCoordinator() && storage.history?.isOld !== true ? passes.round({ signal }) : passes.forget(),
  });
  stack.defer(() => job.stop());
  return {
    service: {},
    report: async (buckets, call) => {
      const { statuses, issues } = await checkpointHealth(context.kv, buckets, call);
      return { fields: { checkpoints: statuses }, issues };
    },
  };
}
