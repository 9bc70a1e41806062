/**
 * The part of the admin API (contract.ts) for the namespaces of a hub. contracts/hub/namespaces.ts explains the
 * terms.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Declaration, HubNamespaces } from '../hub/namespaces.ts';

export type HubService = {
  listHubNamespaces(input: { readonly bucket: string }, options?: CallOptions): Promise<HubNamespaces>;
  /**
   * Changes only the namespaces that are named, and returns the new list. In a replicated bucket, only the home accepts
   * this. Without `force`, it rejects with `precondition_failed` if a namespace would no longer be local, or if `local`
   * would have no effect because another bucket is the mirror.
   */
  setHubNamespaces(input: { readonly bucket: string } & Declaration, options?: CallOptions): Promise<HubNamespaces>;
};
