/** A machine gets the site's keys when it joins. So `status` lists it from then on, even if it never starts. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { sh } from '../../../base/shell.ts';
import { addIssues } from '../../../contracts/admin/causes.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { issue } from '../../../contracts/admin/issues.ts';
import type { NodeStatus } from '../../../contracts/admin/site-status.ts';
import { findSiteRecord, type SiteNode } from '../../catalog/records/site.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { nodeWithoutLease } from './site-status.ts';

export async function withJoinedNodes(
  status: StoreStatus,
  deps: ServiceDependencies,
  call: CallOptions,
): Promise<StoreStatus> {
  if (deps.voters === undefined) return status;
  const { nodes = [], volumes } = status;
  const states = new Map(nodes.map(({ name, state }) => [name, state]));
  const record = await findSiteRecord(deps.storage.repair.kv, call);
  const waiting = (record?.nodes ?? []).filter(({ name, awaitsStart }) => {
    // A machine may also have joined under the name of a node that is down.
    if (states.has(name)) return awaitsStart && states.get(name) === 'down';
    return awaitsStart || !volumes.some(({ node }) => node === name);
  });
  if (waiting.length === 0) return status;
  const unlisted = waiting.filter(({ name }) => !states.has(name));
  return addIssues({ ...status, nodes: [...nodes, ...unlisted.map(statusOf)] }, waiting.map(warningOf));
}

function statusOf({ name, address }: SiteNode): NodeStatus {
  return { ...nodeWithoutLease(name, address), awaitsStart: true };
}

function warningOf({ name, address }: SiteNode) {
  return issue(
    'node.not_started',
    { node: name },
    (offer) =>
      `Node ${name} at ${address} has joined and has the site's keys, but has not started. Start it, or remove it ` +
      `with ${offer(sh`copyset node forget ${name}`)}. If you do not trust that machine, also replace the site key ` +
      'and the root key, as docs/operating/replace-secrets.md describes.',
  );
}
