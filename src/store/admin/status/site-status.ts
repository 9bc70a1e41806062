/** The part of `status` that describes the nodes of a site. */

import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { describeAbsence, leftOutIssue } from '../../../contracts/admin/causes.ts';
import type { VolumeStatus } from '../../../contracts/admin/contract.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import type { BalancedNode } from '../../../contracts/admin/node-service.ts';
import type { Backend, NodeStatus } from '../../../contracts/admin/site-status.ts';
import { defaultBalancerWeight } from '../../../contracts/options/values.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { NodeState } from '../../catalog/nodes.ts';
import type { SiteNode } from '../../catalog/records/site.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { disksByNode } from '../../cluster/lost-nodes.ts';
import type { NodeReport } from '../../cluster/node-calls.ts';
import { namedLevel } from '../../startup/failure-domain.ts';
import type { Storage } from '../../startup/storage.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

/** `reports` has the other nodes that have just answered. Only a site with its own etcd has `admitted` nodes. */
export function nodeStatuses(
  {
    nodes,
    name: asked,
    coordinator,
    absences: ownAbsences,
  }: Pick<Cluster, 'nodes' | 'name' | 'coordinator' | 'absences'>,
  reports: ReadonlyMap<string, NodeReport>,
  volumes: readonly VolumeStatus[],
  admitted: readonly SiteNode[] = [],
): NodeStatus[] {
  const absences = coordinator === asked ? ownAbsences : reports.get(coordinator ?? '')?.absences;
  const live = nodes.filter(({ isLive }) => isLive).map(({ name }) => name);
  const silent = live.filter((name) => name !== asked && !reports.has(name));
  const stateOf = ({ name, isLive }: NodeState): NodeStatus['state'] => {
    if (!isLive) return 'down';
    return silent.includes(name) ? 'unreachable' : reports.get(name)?.isStarting === true ? 'starting' : 'up';
  };
  const missedBy = ({ name, isLive, heartbeat: { unreachable = [] } }: NodeState) =>
    name === asked ? silent : unreachable.filter((other) => isLive && live.includes(other));
  const statuses = nodes.map(
    (node): NodeStatus => ({
      name: node.name,
      state: stateOf(node),
      endpoint: node.heartbeat.endpoint ?? node.lease.endpoint,
      address: node.heartbeat.address ?? '',
      version: node.heartbeat.version ?? '',
      isCoordinator: node.name === coordinator,
      cannotReach: missedBy(node),
      isInMaintenance: node.isInMaintenance,
      ...describeDisks(volumes.filter((volume) => volume.node === node.name && !isUrl(volume.path))),
      absence: node.isLive ? undefined : absences?.find((absence) => absence.node === node.name),
      backend: backendIn(node),
    }),
  );
  const missing = missingNodes(nodes, volumes, admitted).map((node) => ({
    ...node,
    absence: absences?.find((absence) => absence.node === node.name),
  }));
  return [...statuses, ...missing].toSorted((left, right) =>
    left.name.localeCompare(right.name, 'en', { numeric: true }),
  );
}

/** A catalog that was recovered, restored or moved has no leases, so it knows the absent nodes only by their disks. */
function missingNodes(
  known: readonly NodeState[],
  volumes: readonly VolumeStatus[],
  admitted: readonly SiteNode[],
): NodeStatus[] {
  const disksOf = Map.groupBy(volumes, ({ node, path }) => (isUrl(path) ? undefined : node));
  for (const { name } of known) disksOf.delete(name);
  const isMissed = ({ state, isLost }: VolumeStatus) => state === 'gone' || state === 'suspect' || isLost;
  return [...disksOf].flatMap(([name, disks]) => {
    if (name === undefined || !disks.some(isMissed)) return [];
    const entry = admitted.find((node) => node.name === name);
    const isLeftOut = entry !== undefined && entry.awaitsStart !== true;
    return { ...nodeWithoutLease(name, entry?.address ?? ''), ...describeDisks(disks), isLeftOut };
  });
}

export function nodeWithoutLease(name: string, address: string): NodeStatus {
  const idle = { isCoordinator: false, isInMaintenance: false, cannotReach: [] };
  return { name, state: 'down', address, endpoint: '', version: '', disks: 'none', ...idle };
}

/** Implements the operation of the same name. */
export function listBackends({ cluster, storage, identity }: ServiceDependencies): BalancedNode[] {
  if (cluster === undefined) return [{ name: 'server', backend: identity.backend, isLeaving: false }];
  if (cluster.problem !== undefined) throw cluster.problem;
  const inUse = storage.registry.all().filter(({ entry }) => entry.state !== 'retired' && !isUrl(entry.path));
  const disksOf = Map.groupBy(inUse, ({ node }) => node);
  return cluster.nodes.map((node) => ({
    name: node.name,
    backend: node.isLive ? backendIn(node) : undefined,
    isLeaving:
      node.isInMaintenance || disksOf.get(node.name)?.every(({ entry }) => entry.state === 'draining') === true,
  }));
}

function backendIn({ heartbeat }: NodeState): Backend | undefined {
  const { backendEndpoint: endpoint = heartbeat.endpoint, backendMetrics: metrics, backendWeight } = heartbeat;
  return endpoint === undefined ? undefined : { endpoint, metrics, weight: backendWeight ?? defaultBalancerWeight };
}

/** The zone and the rack of each node that has disks. */
export function nodePlaces({ registry }: Storage): Pick<NodeStatus, 'name' | 'zone' | 'rack'>[] {
  return [...disksByNode(registry)].map(([name, [first]]) => {
    const domain = first?.entry.domain ?? [];
    return { name, zone: namedLevel(domain, 'zone'), rack: namedLevel(domain, 'rack') };
  });
}

function describeDisks(volumes: readonly VolumeStatus[]): Pick<NodeStatus, 'disks' | 'zone' | 'rack'> {
  const inUse = volumes.filter(({ state }) => state !== 'retired');
  const domain = (inUse[0] ?? volumes[0])?.domain.split('/') ?? [];
  const place = { zone: namedLevel(domain, 'zone'), rack: namedLevel(domain, 'rack') };
  if (inUse.length === 0) return { ...place, disks: volumes.length === 0 ? 'none' : 'lost' };
  if (inUse.every(({ state }) => state === 'drained')) return { ...place, disks: 'drained' };
  const isDraining = inUse.every(({ state }) => state === 'draining' || state === 'drained');
  return { ...place, disks: isDraining ? 'draining' : 'active' };
}

/** The volumes that are offline because their node is down or does not answer. */
export function offlineWithNode(volumes: readonly VolumeStatus[], nodes: readonly NodeStatus[]): VolumeStatus[] {
  const away = new Set(nodes.flatMap(({ name, state }) => (state === 'up' ? [] : name)));
  return volumes.filter(
    ({ node = '', state, path }) => (state === 'gone' || state === 'suspect') && away.has(node) && !isUrl(path),
  );
}

/** Returns a sentence and a space for each volume. A volume that an operator has retired does not return by itself. */
export function adviseAdding(addable: readonly VolumeStatus[], offer: Offer): string {
  const advise = ({ id, node, path }: VolumeStatus) => {
    const command = offer(sh`copyset volume add ${path}`, { node });
    return `If the retired volume ${id} still works, run ${command}${node === undefined ? '' : ` on ${node}`}. `;
  };
  return addable.map(advise).join('');
}

/**
 * A node without disks that is down is not a problem, because nothing depends on it. `addable` has the retired volumes
 * that can be added again.
 */
export function nodeProblems(
  nodes: readonly NodeStatus[],
  volumes: readonly VolumeStatus[],
  addable: readonly VolumeStatus[],
): Issue[] {
  const offline = offlineWithNode(volumes, nodes);
  return nodes.flatMap(({ name, state, address, disks, absence, isLeftOut }) => {
    const count = offline.filter(({ node }) => node === name).length;
    const missedBy = nodes.flatMap((other) => (other.cannotReach.includes(name) ? other.name : []));
    if (missedBy.length > 0)
      return issue(
        'node.unreachable',
        { node: name },
        `Node ${name} does not answer ${missedBy.join(', ')} at ${address}. If it is running, check the network and ` +
          'firewalls; the option node-listen sets that address.',
      );
    if (disks === 'lost' && state === 'down') {
      const takesBack = volumes.some(({ node, isLost }) => node === name && isLost);
      const ifBack = takesBack ? `It is used again if it ${isLeftOut ? 'joins again' : 'returns'}. ` : '';
      return issue(
        'node.lost',
        { node: name },
        (offer) =>
          `Node ${name} was given up, and its copies go to the other nodes. ${ifBack}` +
          `If it is gone for good, run ${offer(sh`copyset node forget ${name}`)}.`,
      );
    }
    const own = volumes.filter(({ node, path }) => node === name && !isUrl(path));
    // Volumes that the site itself has given up return without an operator, and have their own issues until then.
    if (disks === 'lost' && !own.some(({ isLost }) => isLost)) return emptyNode(name, own, addable);
    if (count === 0) return [];
    if (isLeftOut) return leftOutIssue([name]);
    if (state === 'starting')
      return issue('node.down', { node: name }, `Node ${name} is starting and has not opened its volumes yet.`);
    return issue(
      'node.down',
      { node: name },
      `Node ${name} is down, so ${counted(count, 'volume is', 'volumes are')} offline. Start it again; it then gets ` +
        `the copies that it has missed.${describeAbsence(absence)}`,
    );
  });
}

function emptyNode(name: string, retired: readonly VolumeStatus[], addable: readonly VolumeStatus[]): Issue {
  const ownAddable = retired.filter((volume) => addable.includes(volume));
  return issue(
    'node.lost',
    { node: name },
    (offer) =>
      `Node ${name} is running, but all its volumes are retired. ${adviseAdding(ownAddable, offer)}` +
      `To do without them, run ${retired.map(({ id }) => offer(sh`copyset volume forget ${id}`)).join(' and ')}.`,
  );
}

/**
 * `reports` includes this node. The clone is the one that did not add the volume, even if it has the volume open now.
 */
export function clonedNodes(reports: ReadonlyMap<string, NodeReport>, volumes: readonly VolumeStatus[]): Issue[] {
  const copies = [...reports].flatMap(([holder, { copiedVolumes = [] }]) =>
    volumes
      .filter(({ id }) => copiedVolumes.some((copied) => copied === id))
      .map(({ id, node: owner = '', domain }) =>
        domain.split('/').at(-2) === holder
          ? { id, clone: owner, original: holder }
          : { id, clone: holder, original: owner },
      ),
  );
  return [...Map.groupBy(copies, ({ clone }) => clone)].map(([node, copied]) => {
    const names = copied.map(({ id }) => id).join(', ');
    const message =
      `Node ${node} has a copy of ${copied.length === 1 ? 'volume' : 'volumes'} ${names} of node ` +
      `${copied[0]?.original}, probably because its machine was cloned. Only one of the two is used, so the other is ` +
      `outdated. Stop node ${node}, and wait until the data is safe. To use it as a new node, then empty its data ` +
      'directory and its volumes, and add it as docs/operating/change-nodes.md describes.';
    return issue('node.cloned', { node }, message);
  });
}
