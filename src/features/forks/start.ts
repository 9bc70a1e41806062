/** Serves the operations on forks, and finishes what an interrupted one has left. */
import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { type JobRules, Rest } from '../../base/jobs/runner.ts';
import type { ForkService } from '../../contracts/admin/fork-service.ts';
import type { Feature, Host } from '../../store/admin/feature.ts';
import { forkCursorName } from '../../store/catalog/forks.ts';
import { CursorWatch, cursorKey } from '../../store/catalog/positions.ts';
import { type BucketRecord, type Fork, isFork, isPartialFork } from '../../store/catalog/records/bucket.ts';
import { isPassive } from '../../store/catalog/replicated.ts';
import { forkBucket } from './create.ts';
import type { ForkDependencies } from './dependencies.ts';
import { discardFork, removeFork } from './remove.ts';

/** A filling writes its cursor every few seconds, unless its node has stopped. */
const abandonedAfterMs = 60_000;

export function startForks(
  { storage, jobs, runner, stack }: Pick<Host, 'storage' | 'jobs' | 'runner' | 'stack'>,
  others: Omit<ForkDependencies, 'context' | 'jobs' | 'catalogShares'>,
): Feature<ForkService> {
  const deps = { ...others, context: storage.context, catalogShares: storage.catalogShares, jobs };
  const watch = new CursorWatch(deps.context.clock);
  const rules: JobRules = {
    on: 'coordinator',
    // In an old copy of the catalog, a fork that was finished since looks abandoned.
    withOldCatalog: 'pause',
    pauseMs: 10_000,
  };
  stack.use(
    runner.every('unfinished forks', rules, (call, { noteProgress }) => finishForks(deps, watch, call, noteProgress)),
  );
  return {
    service: {
      forkBucket: (request, options = {}) => forkBucket(deps, request, options),
      removeFork: (request, options = {}) => removeFork(deps, request, options),
    },
    report: async () => ({ fields: {} }),
  };
}

const needsWork = (bucket: BucketRecord): bucket is Fork =>
  isFork(bucket) && !isPassive(bucket) && (isPartialFork(bucket) || bucket.inheritedRoles !== undefined);

/** Removes the partial forks that no job fills, and replicates the finished ones whose sites did not answer. */
async function finishForks(deps: ForkDependencies, watch: CursorWatch, call: CallOptions, onRemoved: () => void) {
  const { context, sites } = deps;
  const forks = await context.buckets.where(needsWork, call);
  // A fork that is being removed has no cursor. The wait keeps this job from competing with a short removal.
  const cursorOf = async (bucket: Fork) => {
    const key = cursorKey(forkCursorName(bucket.fork));
    return { bucket, key, revision: (await context.kv.get(key, call))?.revision ?? 0 };
  };
  const cursors = await allDone(forks.filter(isPartialFork).map(cursorOf));
  const abandoned = watch.findAbandoned(cursors, () => abandonedAfterMs);
  await allDone([
    ...abandoned.map(({ bucket }) => discardFork(deps, bucket, { ...call, onRemoved })),
    ...forks.filter((fork) => !isPartialFork(fork)).map((fork) => sites.replicateFork(fork, call)),
  ]);
  return forks.length === 0 ? new Rest() : undefined;
}
