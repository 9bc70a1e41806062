/** Starts keeping the store's date, and connects it with the clocks of the other nodes. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { JobRunner } from '../../base/jobs/runner.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { StoreDate, type StoreDateOptions } from '../maintenance/store-date.ts';

type Dependencies = Omit<StoreDateOptions, 'vote'> & {
  readonly runner: JobRunner;
  readonly cluster: Cluster | undefined;
};

export async function startDate(
  stack: AsyncDisposableStack,
  { kv, clock, log, cluster, runner }: Dependencies,
  { signal }: CallOptions = {},
) {
  await cluster?.refresh({ signal });
  const date = await StoreDate.open({ kv, clock, log, vote: cluster && (() => cluster.clocks.vote) }, { signal });
  if (cluster !== undefined) cluster.clocks.countedMs = () => date.countedMs();
  stack.use(date.start(runner));
  return date;
}
