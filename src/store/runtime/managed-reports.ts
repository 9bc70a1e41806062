/** What `status` reports only with managed etcd: an unfinished `node rekey`, and a site that is running twice. */

import { throwIfBug } from '../../base/errors.ts';
import { duplicateSite } from '../../contracts/admin/duplicate-site.ts';
import { issue } from '../../contracts/admin/issues.ts';
import type { Feature, Host, Report } from '../admin/feature.ts';
import { RivalWatch } from '../managed-etcd/recovery/second-holder.ts';
import { findNextSiteKey } from '../startup/site/site-key.ts';
import type { StoreOptions } from './open-store.ts';

/** Only the node that is asked is checked, because the new key never crosses the network. */
export function reportSiteKey({ options: { managed } }: Host<StoreOptions>): Feature {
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

const pauseMs = 5_000;

/** Reports the nodes that serve as this site from another managed etcd. */
export function reportRivals({ options: { managed }, cluster, runner }: Host<StoreOptions>): Feature {
  const watch = managed && cluster && new RivalWatch(managed, cluster);
  if (watch !== undefined) {
    const rules = { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true } as const;
    runner.every('search for a second site', rules, (call) => watch.round(call));
  }
  const report = async (): Promise<Report> => {
    const rivals = watch?.rivals ?? [];
    if (rivals[0] === undefined) return { fields: {} };
    const nodes = rivals.map(({ name, address }) => `node ${name} (${address})`).join(', ');
    const evidence = `This site is running twice: a separate catalog is in use on ${nodes}.`;
    const issues = [duplicateSite({}, evidence, rivals[0].endpoint)];
    return { fields: {}, issues, degradation: 'this site is running twice' };
  };
  return { service: {}, report, ownReport: report };
}
