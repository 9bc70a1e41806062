/** Starts keeping the store's date, and connects it with the clocks of the other nodes. */
import type { CallOptions } from '../base/async/abort.ts';
import type { Cluster } from '../store/cluster/cluster.ts';
import { StoreDate, type StoreDateOptions } from '../store/maintenance/store-date.ts';

type Parts = Omit<StoreDateOptions, 'vote'> & { readonly cluster: Cluster | undefined };

export async function startDate(
  stack: AsyncDisposableStack,
  { cluster, ...parts }: Parts,
  { signal }: CallOptions = {},
) {
  await cluster?.refresh({ signal });
  const date = await StoreDate.open({ ...parts, vote: cluster && (() => cluster.clocks.vote) }, { signal });
  if (cluster !== undefined) cluster.clocks.countedMs = () => date.countedMs();
  stack.adopt(date.start(), (job) => job.stop());
  return date;
}
