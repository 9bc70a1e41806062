/**
 * Lets the idle links from one site wait in a single call, instead of each polling on a connection of its own. The
 * answer only wakes links. Each then reads its log as usual, so the watch needs no roles and affects no guarantee.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { BackgroundJob, JobRules } from '../../../base/jobs/runner.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import type { LogPosition } from '../../../store/catalog/records/bucket-sites.ts';
import { answering, ask, type PeerMethod } from '../peers.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { LogEnds } from '../protocol/log/log-ends.ts';
import { watchLogs } from '../protocol/messages.ts';

/** A link that becomes idle joins the next call, so its next change can be delayed by this time. */
const maxWaitMs = 1_000;
const pauseMs = 20;

type IdleLink = { readonly id: BucketId; readonly nonce: string; readonly wake: () => void };

export class LogWatch {
  readonly #idle = new Set<IdleLink>();
  readonly #job: BackgroundJob;

  constructor(deps: SiteDependencies, source: string) {
    // The reports of the links show whether the source answers.
    const rules: JobRules = {
      on: 'coordinator',
      withOldCatalog: 'run',
      pauseMs,
      retryMs: maxWaitMs,
      isUrgent: true,
      hasOwnIssue: true,
    };
    const jobs = deps.runner.group({ subject: { source } });
    this.#job = jobs.every('watch of idle links', rules, (call) => this.#round(deps, source, call));
  }

  /** Resolves when the source's log may no longer end at the position. */
  async untilChanged(id: BucketId, { nonce }: LogPosition, { signal }: CallOptions): Promise<void> {
    const { promise, resolve: wake } = Promise.withResolvers<void>();
    const link = { id, nonce, wake };
    this.#idle.add(link);
    await raceAbort(promise, signal).finally(() => this.#idle.delete(link));
  }

  async stop(): Promise<void> {
    await this.#job.stop();
    for (const { wake } of this.#idle) wake();
  }

  async #round({ peers }: SiteDependencies, site: string, call: CallOptions): Promise<void> {
    const logs = [...this.#idle];
    if (logs.length === 0) return;
    try {
      const changed = new Set((await ask({ peers, site }, watchLogs, { logs }, call)).changed);
      for (const { id, wake } of logs) if (changed.has(id)) wake();
    } catch (error) {
      // A lasting failure, such as one damaged record, must not hold up the links that would work.
      if (!isCopysetError(error, 'site.unreachable', 'kv.unreachable', 'not_serving', 'closed', 'busy'))
        for (const { wake } of logs) wake();
      throw error;
    }
  }
}

export function serveLogWatch({ context: { kv, clock }, writer }: SiteDependencies): PeerMethod {
  const ends = new LogEnds(kv, clock);
  return answering(watchLogs, async ({ logs }, _, { signal }) => {
    const grown = Promise.withResolvers<void>();
    using listeners = new DisposableStack();
    for (const { id } of logs) listeners.use(writer.listen(id, () => grown.resolve()));
    const findChanged = () => ends.findChanged(logs, { signal });
    const changed = await findChanged();
    const hasGrown = changed.length === 0 && (await settlesWithin(grown.promise, maxWaitMs, { clock, signal }));
    return { changed: hasGrown ? await findChanged() : changed };
  });
}
