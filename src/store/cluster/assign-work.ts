/**
 * Divides up the work that belongs to no particular node. Every node computes the same answers from the heartbeats, so
 * there are no elections. Two nodes can disagree for a moment, so nothing here may be needed for safety.
 */

import { memoize } from '../../base/collections/memoize.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { seedOf } from '../../contracts/storage/rendezvous.ts';
import type { NodeState } from '../catalog/nodes.ts';

/** Whether either of the two nodes cannot reach the other. */
export function areCutOff(left: NodeState, right: NodeState): boolean {
  const misses = (from: NodeState, to: NodeState) => from.heartbeat.unreachable?.includes(to.name) === true;
  return misses(left, right) || misses(right, left);
}

/**
 * The live node that is cut off from the fewest others, and among those the one with the lowest number. If that node
 * has a wrong clock, the next one takes its place.
 */
export function coordinatorOf(nodes: readonly NodeState[]): NodeState | undefined {
  const ranked = bestConnectedFirst(nodes);
  return ranked.find(({ heartbeat }) => heartbeat.hasWrongClock !== true) ?? ranked[0];
}

/** Three nodes report the site's status, so that two can outvote one that is cut off. */
const reporters = 3;

/**
 * Whether a node's metrics describe the whole site, which takes calls to all nodes and volumes. The coordinator's do,
 * and those of the best connected nodes that serve.
 */
export function reportsSite(nodes: readonly NodeState[], name: string): boolean {
  // A node serves before it has read that in its own heartbeat.
  const serving = bestConnectedFirst(nodes).filter(
    (node) => node.name === name || node.heartbeat.endpoint !== undefined,
  );
  return [coordinatorOf(nodes), ...serving.slice(0, reporters)].some((node) => node?.name === name);
}

/** The live nodes, by the number of others that they are cut off from, and then by their own number. */
const bestConnectedFirst = memoize((nodes: readonly NodeState[]): readonly NodeState[] => {
  const live = nodes.filter(({ isLive }) => isLive);
  const cutOff = new Map(live.map(({ name }) => [name, new Set<string>()]));
  for (const { name, heartbeat } of live)
    for (const other of heartbeat.unreachable ?? []) if (cutOff.get(other)?.add(name)) cutOff.get(name)?.add(other);
  const brokenLinks = ({ name }: NodeState) => cutOff.get(name)?.size ?? 0;
  return live.sort((left, right) => brokenLinks(left) - brokenLinks(right) || byNumber(left, right));
});

/**
 * Whether another live node reaches more nodes than this one does. `missesMost` says whether this one misses more than
 * half of the others.
 */
export function compareReach(nodes: readonly NodeState[], name: string) {
  const live = nodes.filter(({ isLive }) => isLive);
  const names = new Set(live.map((node) => node.name));
  const missed = ({ heartbeat: { unreachable = [] } }: NodeState) =>
    unreachable.filter((other) => names.has(other)).length;
  const own = live.filter((node) => node.name === name).map(missed)[0] ?? 0;
  return { isWorse: own > 0 && live.some((node) => missed(node) < own), missesMost: 2 * own > live.length - 1 };
}

/**
 * The nodes that may own volumes in storage engines: the coordinator and those that are connected to it. If the network
 * is split, one side therefore gets all these volumes and keeps working.
 */
export function eligibleEngineOwners(nodes: readonly NodeState[]): NodeState[] {
  const coordinator = coordinatorOf(nodes);
  if (coordinator === undefined) return [];
  return nodes.filter((node) => node.isLive && !areCutOff(node, coordinator)).toSorted(byNumber);
}

/**
 * The names of the nodes that collect the garbage of each slice. The first slice is the coordinator's. Each other one
 * goes to a node with the fewest slices so far, and preferably to one without volumes. Rendezvous hashing chooses among
 * those, so a node that comes or goes moves few slices.
 */
export function collectorsOf(nodes: readonly NodeState[], slices: number): string[] {
  const coordinator = coordinatorOf(nodes);
  if (coordinator === undefined) return [];
  const isFit = ({ isLive, heartbeat }: NodeState) =>
    isLive && heartbeat.collectsSlices === true && heartbeat.hasWrongClock !== true;
  const others = nodes.filter((node) => node !== coordinator && isFit(node) && !areCutOff(node, coordinator));
  const collectors = [coordinator.name];
  for (let free = others; collectors.length < slices;) {
    if (free.length === 0) free = [coordinator, ...others];
    const withoutVolumes = free.filter(({ heartbeat }) => (heartbeat.volumes ?? []).length === 0);
    const candidates = withoutVolumes.length > 0 ? withoutVolumes : free;
    const scores = candidates.map(({ name }) => seedOf(`${name} ${collectors.length / slices}`));
    const chosen = candidates[scores.indexOf(Math.max(...scores))] as NodeState;
    collectors.push(chosen.name);
    free = free.filter((node) => node !== chosen);
  }
  return collectors;
}

function byNumber(left: NodeState, right: NodeState): number {
  return (left.lease.number ?? 0) - (right.lease.number ?? 0);
}

/**
 * Decides in which order the nodes may try to open volumes that have no owner. `loads` has the number of volumes that
 * each candidate owns. The result has, for each volume, the candidates with the least loaded one first.
 */
export function planOpeningOrder(
  loads: ReadonlyMap<string, number>,
  unowned: readonly VolumeId[],
): ReadonlyMap<VolumeId, readonly string[]> {
  const planned = new Map(loads);
  const loadOf = (name: string) => planned.get(name) ?? 0;
  return new Map(
    unowned.toSorted().map((id) => {
      const order = [...planned.keys()].toSorted((left, right) => loadOf(left) - loadOf(right));
      if (order[0] !== undefined) planned.set(order[0], loadOf(order[0]) + 1);
      return [id, order];
    }),
  );
}
