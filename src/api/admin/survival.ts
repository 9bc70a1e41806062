/** Says which failures a site survives now. store/replica/survival.ts calculates the numbers. */

import type { CallOptions } from '../../base/async/abort.ts';
import { counted } from '../../base/counted.ts';
import type { NodeStatus, Survival } from '../../clients/admin/site-status.ts';
import { listBuckets } from '../../store/catalog/buckets.ts';
import { classOf } from '../../store/catalog/records/bucket.ts';
import { bucketsByClass } from '../../store/catalog/used-classes.ts';
import { type ServingNode, type SurvivalQuestion, survivalOf } from '../../store/replica/survival.ts';
import { namedLevel } from '../../store/startup/failure-domain.ts';
import type { Storage } from '../../store/startup/storage.ts';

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

/** Calculates the survival for the placement classes and write quorums of all buckets. */
export async function siteSurvival(storage: Storage, question: SurvivalQuestion, call: CallOptions): Promise<Survival> {
  const buckets = await listBuckets(storage.context.kv, call);
  const { copies, writeQuorum } = storage.context.bucketDefaults;
  const used = buckets.map((bucket) => ({ classId: classOf(bucket), writeQuorum: bucket.writeQuorum }));
  const withData = [...(await bucketsByClass(storage.context.kv, buckets, call)).keys()].map((classId) => ({
    classId,
  }));
  const classes = used.length > 0 ? [...used, ...withData] : [{ classId: copies, writeQuorum }];
  const spare = await survivalOf(storage, { ...question, classes }, call);
  const hasRacks = storage.registry.holding().some(({ entry }) => namedLevel(entry.domain, 'rack') !== undefined);
  const numbers = { ...spare, racksForReads: hasRacks ? spare.racksForReads : undefined };
  return { ...numbers, summary: describeSurvival(numbers) };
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
