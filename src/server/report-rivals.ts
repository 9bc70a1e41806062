/** Reports the nodes that serve as this site from another managed etcd. */

import { duplicateSite } from '../contracts/admin/duplicate-site.ts';
import type { Feature, Host, Report } from '../store/admin/feature.ts';
import { RivalWatch } from '../store/managed-etcd/recovery/second-holder.ts';
import type { ServerOptions } from './running-server.ts';

const pauseMs = 5_000;

export function reportRivals({ options: { managed }, cluster, runner }: Host<ServerOptions>): Feature {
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
