/** Derives the settings of new buckets from the store's record and the server's options. */

import { defaultQuorum } from '../catalog/bucket-classes.ts';
import type { StoreEntry } from '../catalog/records/store-entry.ts';
import type { ObjectContext } from '../object/context.ts';
import { copiesRuleOf } from '../replica/core/default-copies.ts';

/** `copies` is the value of the option `replicas`. */
type Configured = { readonly blockBytes: number; readonly copies?: number | undefined };

export function bucketDefaultsOf(
  store: StoreEntry,
  { blockBytes, copies: configured }: Configured,
): Pick<ObjectContext, 'bucketDefaults' | 'copiesSource'> {
  const { copies, source } = copiesRuleOf(store, configured);
  const bucketDefaults = { copies, writeQuorum: defaultQuorum(copies), blockBytes, md5Etags: true };
  return { bucketDefaults, copiesSource: source };
}

/** The copies of new buckets without the option `replicas`, or undefined if they follow the failure domains. */
export function lastingCopies({ copies, copiesSource }: StoreEntry): number | undefined {
  return copiesSource === 'domains' ? undefined : copies;
}
