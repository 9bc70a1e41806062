/** Serves the operations on forks, and finishes what an interrupted one has left. */
import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { type JobRules, Rest } from '../../base/jobs/runner.ts';
import type { ForkService } from '../../contracts/admin/fork-service.ts';
import type { Feature, Host } from '../../store/admin/feature.ts';
import { forkCursorName } from '../../store/catalog/forks.ts';
import { cursorKey } from '../../store/catalog/positions.ts';
import { type BucketRecord, type Fork, isFork, isPartialFork } from '../../store/catalog/records/bucket.ts';
import { isPassive } from '../../store/catalog/replicated.ts';
import type { Revision } from '../../store/kv/kv.ts';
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
  const keeper = new ForkKeeper(deps);
  const rules: JobRules = {
    on: 'coordinator',
    // In an old copy of the catalog, a fork that was finished since looks abandoned.
    withOldCatalog: 'pause',
    pauseMs: 10_000,
  };
  stack.use(runner.every('unfinished forks', rules, (call, { noteProgress }) => keeper.round(call, noteProgress)));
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

type Sighting = { readonly written: Revision; readonly sinceMs: number };

/** Removes the partial forks that no job fills, and replicates the finished ones whose sites did not answer. */
class ForkKeeper {
  readonly #deps: ForkDependencies;
  /** For the id of each fork, the commit that last wrote its cursor, and since when that is known. */
  readonly #seen = new Map<string, Sighting>();

  constructor(deps: ForkDependencies) {
    this.#deps = deps;
  }

  async round(call: CallOptions, onRemoved: () => void): Promise<Rest | undefined> {
    const { context, sites } = this.#deps;
    const forks = await context.buckets.where(needsWork, call);
    const ids = new Set(forks.map(({ fork }) => fork.id));
    for (const id of this.#seen.keys()) if (!ids.has(id)) this.#seen.delete(id);
    if (forks.length === 0) return new Rest();
    const finish = async (fork: Fork) => {
      if (!isPartialFork(fork)) await sites.replicateFork(fork, call);
      else if (await this.#isAbandoned(fork, call)) await discardFork(this.#deps, fork, { ...call, onRemoved });
    };
    await allDone(forks.map(finish));
    return undefined;
  }

  /** A fork that is being removed has no cursor. The wait keeps this job from competing with a short removal. */
  async #isAbandoned({ fork }: Fork, call: CallOptions): Promise<boolean> {
    const { kv, clock } = this.#deps.context;
    const written = (await kv.get(cursorKey(forkCursorName(fork)), call))?.revision ?? 0;
    const seen = this.#seen.get(fork.id);
    if (seen?.written === written) return clock.monotonicMs() - seen.sinceMs >= abandonedAfterMs;
    this.#seen.set(fork.id, { written, sinceMs: clock.monotonicMs() });
    return false;
  }
}
