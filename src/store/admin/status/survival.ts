/** Says which failures a site survives now. store/replica/survival.ts calculates the numbers. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { needsForce } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import type { NodeStatus, Survival } from '../../../contracts/admin/site-status.ts';
import { placingsOf } from '../../catalog/bucket-classes.ts';
import { classOf } from '../../catalog/records/bucket.ts';
import { bucketsByClass } from '../../catalog/used-classes.ts';
import { disksByNode } from '../../cluster/lost-nodes.ts';
import type { NodeReport } from '../../cluster/node-calls.ts';
import {
  type Holdings,
  type Placed,
  weakenedClasses,
  whenSettled,
  withoutVolumes,
} from '../../replica/core/may-fail.ts';
import { type ServingNode, type SurvivalQuestion, survivalOf, type UsedClass } from '../../replica/survival.ts';
import { namedLevel } from '../../startup/failure-domain.ts';
import type { Storage } from '../../startup/storage.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { silentNodes } from './node-reports.ts';
import { nodeStatuses } from './site-status.ts';

/**
 * Returns the nodes that clients can use. A node with a wrong clock is not among them, but the others use its disks.
 * A node that does not answer this one may have crashed, so no node is taken to reach it.
 */
export function servingNodes(
  nodes: readonly Pick<NodeStatus, 'name' | 'state' | 'cannotReach'>[],
  clocks: { isWrong(node: string): boolean },
): ServingNode[] {
  const silent = nodes.flatMap(({ name, state }) => (state === 'unreachable' ? name : []));
  return nodes
    .filter(({ name, state }) => state === 'up' && !clocks.isWrong(name))
    .map(({ name, cannotReach }) => ({ name, cannotReach: [...new Set([...cannotReach, ...silent])] }));
}

/**
 * Gathers the current facts. `reports` has the other nodes that have just answered. A node without a report may have
 * failed, so its disks do not count.
 */
export function currentQuestion(
  deps: ServiceDependencies,
  reports: ReadonlyMap<string, NodeReport>,
  holdings: Holdings,
): SurvivalQuestion {
  const { storage, cluster, positions } = deps;
  const disks = disksByNode(storage.registry);
  const silent = silentNodes(deps, reports).flatMap((node) => disks.get(node)?.map(({ entry }) => entry.id) ?? []);
  // A catalog that is full or read-only has not recorded these volumes.
  const restored = [positions, ...reports.values()].flatMap((report) => report.restored);
  return {
    serving: cluster === undefined ? [] : servingNodes(nodeStatuses(cluster, reports, []), cluster.clocks),
    holdings: withoutVolumes(holdings, [...silent, ...restored]),
  };
}

/** The placement classes and write quorums of all buckets, or the default ones if there are no buckets. */
export async function usedClasses({ context }: Storage, call: CallOptions): Promise<UsedClass[]> {
  const buckets = await context.buckets.all(call);
  const { copies, writeQuorum } = context.bucketDefaults;
  if (buckets.length === 0) return [{ classId: copies, writeQuorum }];
  return [...(await bucketsByClass(context.kv, buckets, call))].flatMap(([classId, users]): UsedClass[] => {
    const placings = users.flatMap(placingsOf).filter((each) => classOf(each) === classId);
    const quorums = new Set(placings.map((each) => each.writeQuorum));
    return quorums.size === 0 ? [{ classId }] : [...quorums].map((quorum) => ({ classId, writeQuorum: quorum }));
  });
}

export async function siteSurvival(storage: Storage, question: SurvivalQuestion, call: CallOptions): Promise<Survival> {
  const spare = survivalOf(storage.registry, question, await usedClasses(storage, call));
  const hasRacks = storage.registry.holding().some(({ entry }) => namedLevel(entry.domain, 'rack') !== undefined);
  const numbers = { ...spare, racksForReads: hasRacks ? spare.racksForReads : undefined };
  return { ...numbers, summary: describeSurvival(numbers) };
}

type OwnSite = { readonly name: string; readonly nodes: readonly { readonly name: string }[] };

/** Whether some class needs this node now, but not when all nodes are up and all repairs and conversions have ended. */
export async function helpsToWait(
  storage: Storage,
  { name: self, nodes }: OwnSite,
  question: SurvivalQuestion,
  call: CallOptions,
): Promise<boolean> {
  const serving = nodes.map(({ name }) => ({ name, cannotReach: [] }));
  const ideal = { holdings: whenSettled(question.holdings), serving, without: [self] };
  return (await usedClasses(storage, call)).some((used) => {
    const now = survivalOf(storage.registry, question, [used]);
    // A class without a write quorum has only data that is being converted.
    const later = survivalOf(storage.registry, ideal, used.writeQuorum === undefined ? [] : [used]);
    return (now.nodesForReads < 0 && later.nodesForReads >= 0) || (now.nodesForWrites < 0 && later.nodesForWrites >= 0);
  });
}

/** Returns a check for a change of the volumes, which asks for --force if one of the classes would survive less. */
export function refuseWeakening(classes: ReadonlySet<number>): (before: Placed, after: Placed) => void {
  return (before, after) => {
    const losses = weakenedClasses(before, after, classes);
    if (losses.length > 0) throw needsForce(losses);
  };
}

export function describeSurvival(survival: Omit<Survival, 'summary'>): string {
  const { nodesForReads, nodesForWrites, volumes, racksForReads, zonesForReads } = survival;
  const any = (count: number, noun: string) =>
    count === 1 ? `any one ${noun} fails` : `any ${counted(count, noun)} fail`;
  const writes =
    nodesForWrites > 0
      ? `Writes continue if ${any(nodesForWrites, 'node')}.`
      : nodesForWrites === 0
        ? 'Writes can stop if a node fails.'
        : 'Writes fail now, at least in part.';
  if (nodesForReads < 0) return `${writes} Some data may be unreadable with the available volumes.`;
  const readable = (count: number | undefined, noun: string) => {
    if (count === undefined) return [];
    return count > 0
      ? `All data stays readable if ${any(count, noun)}.`
      : `Data can become unreadable if a ${noun} fails.`;
  };
  const reads = [readable(nodesForReads, 'node'), readable(racksForReads, 'rack'), readable(zonesForReads, 'zone')]
    .flat()
    .join(' ');
  const loss = volumes > 0 ? `None is lost if ${any(volumes, 'volume')}.` : 'Data can be lost if a volume fails.';
  return `${writes} ${reads} ${loss}`;
}
