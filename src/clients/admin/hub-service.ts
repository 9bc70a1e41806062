/** The part of the admin API (contract.ts) for the owners of a hub. clients/hub/format/owners.ts explains the terms. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Declaration, HubOwners } from '../hub/format/owners.ts';

export type HubService = {
  listHubOwners(input: { readonly bucket: string }, options?: CallOptions): Promise<HubOwners>;
  /**
   * Changes only the owners that are named, and returns the new list. In a replicated bucket, only the home accepts
   * this. Without `force`, it rejects with `precondition_failed` if an owner would no longer be local, or if `local`
   * would have no effect because another bucket is the mirror.
   */
  setHubOwners(input: { readonly bucket: string } & Declaration, options?: CallOptions): Promise<HubOwners>;
};
