/** Starts keeping the store's date, and connects it with the clocks of the other nodes. */
import type { CallOptions } from '../base/async/abort.ts';
import type { Site } from '../store/cluster/site.ts';
import { StoreDate, type StoreDateOptions } from '../store/maintenance/store-date.ts';

type Parts = Omit<StoreDateOptions, 'vote'> & { readonly site: Site | undefined };

export async function startDate(stack: AsyncDisposableStack, { site, ...parts }: Parts, { signal }: CallOptions = {}) {
  await site?.refresh({ signal });
  const date = await StoreDate.open({ ...parts, vote: site && (() => site.clocks.vote) }, { signal });
  if (site !== undefined) site.clocks.countedMs = () => date.countedMs();
  stack.adopt(date.start(), (job) => job.stop());
  return date;
}
