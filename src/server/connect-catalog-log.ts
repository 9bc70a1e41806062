/** Connects a site's own etcd to the log that the copy of its catalog has while there is a sole voter. */

import type { OwnEtcd } from '../features/backup/catalog-copy/keep-log.ts';
import { LogGate } from '../features/backup/catalog-copy/log-writer.ts';
import type { OpenedStore, StoreOptions } from '../store/runtime/open-store.ts';

/** The commits of the returned catalog wait for the log. Without a managed node, the catalog stays as it is. */
export function connectCatalogLog(
  catalog: OpenedStore['catalog'],
  node: StoreOptions['managed'],
): { readonly catalog: OpenedStore['catalog']; readonly etcd: OwnEtcd | undefined } {
  if (node === undefined) return { catalog, etcd: undefined };
  const etcd: OwnEtcd = {
    gate: new LogGate(),
    follow: async (after, onChange, call) => (await node.catalog(call)).follow(after, onChange, call),
    hasSoleVoter: () => node.file.voters.length === 1,
    isOnlyNode: () => node.file.record.nodes.length === 1,
  };
  return { catalog: { ...catalog, kv: etcd.gate.guard(catalog.kv) }, etcd };
}
