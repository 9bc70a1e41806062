/** Lets a node with managed etcd admit other nodes while its store serves, and reports an unfinished `node rekey`. */

import { throwIfBug } from '../../base/errors.ts';
import { issue } from '../../contracts/admin/issues.ts';
import type { ServerOptions } from '../../server/running-server.ts';
import type { Feature, Host, Report } from '../admin/feature.ts';
import { disksByNode } from '../cluster/lost-nodes.ts';
import { findNextSiteKey } from '../startup/site/site-key.ts';

export function connectAdmission({ options, stack, storage, store, account }: Host<ServerOptions>): void {
  const { managed } = options;
  if (managed === undefined) return;
  const disks = () =>
    new Map([...disksByNode(storage.registry)].map(([node, volumes]) => [node, volumes.map(({ entry }) => entry.id)]));
  managed.store = { storeId: store.id, kv: storage.repair.kv, rootKey: () => account.current.key, disks };
  stack.defer(() => {
    managed.store = undefined;
  });
}

/** Only the node that is asked is checked, because the new key never crosses the network. */
export function reportSiteKey({ options: { managed } }: Host<ServerOptions>): Feature {
  const report = async (): Promise<Report> => {
    // `status` must work while the data directory fails.
    const next = managed && (await findNextSiteKey(managed.directory).catch(throwIfBug));
    if (managed === undefined || !next || next === managed.siteKey) return { fields: {} };
    const message =
      `Node ${managed.self.name} has a new site key, but still accepts the old one. ` +
      'Enter the new key on all other nodes. Then stop all nodes, and start them again.';
    return { fields: {}, issues: [issue('site_key.not_replaced', { node: managed.self.name }, message)] };
  };
  return { service: {}, report, ownReport: report };
}
