/**
 * A forced failover and a restored home split the history of a bucket, which excuses much. The documents limit that in
 * time: a home that knows of its restore answers nothing, and all promises hold again once the sites agree.
 */
import type { BucketReplicationStatus } from '../../../src/clients/admin/replication-status.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import type { Excuse } from './limits.ts';
import { objectsOf, sessionAt } from './reader.ts';

const splits: readonly Excuse['limit'][] = ['forced failover', 'restored home', 'restored replica'];
/** A read that a site has answered from its old state may still be on a slow link for this long. */
const inFlightMs = 15_000;

export async function watchSplits(world: World): Promise<void> {
  const { nodes } = world.deployment;
  const open = world.history.excuses.filter(({ limit, toMs }) => splits.includes(limit) && toMs === undefined);
  if (open.length === 0) return;
  const statuses = await Promise.all(nodes.map((node) => node.status()));
  for (const [bucket, excuses] of Map.groupBy(open, (excuse) => excuse.bucket)) {
    const views = statuses.map((status) => status?.replication?.find((each) => each.bucket === bucket));
    for (const [at, node] of nodes.entries())
      if (views[at]?.hold === 'restored') await checkRefusal(world, node, bucket);
    const holders = views.filter((view) => view !== undefined);
    if (statuses.includes(undefined) || !haveAgreed(holders, world.lastFaultMs)) continue;
    endExcuses(excuses, inFlightMs);
  }
}

/** Afterwards, the excuses cover no new request, and no stale answer that arrives more than `graceMs` from now. */
export function endExcuses(excuses: readonly Excuse[], graceMs = 0): void {
  for (const excuse of excuses) {
    excuse.toMs ??= now();
    if (excuse.seenAt !== undefined) excuse.seenAt.toMs ??= now() + graceMs;
  }
}

/** Whether all name the same home, and all links have delivered everything up to a time after `sinceMs`. */
function haveAgreed(views: readonly BucketReplicationStatus[], sinceMs: number): boolean {
  const links = views.flatMap((view) => view.links);
  return (
    views.every(({ home, epoch, hold }) => home === views[0]?.home && epoch === views[0].epoch && hold === undefined) &&
    links.every(({ state, watermarkMs = 0 }) => state === 'in-sync' && watermarkMs > sinceMs && watermarkMs <= now())
  );
}

async function checkRefusal(world: World, node: Node, bucket: string): Promise<void> {
  const object = objectsOf(world, bucket).at(-1);
  if (object === undefined) return;
  world.timeline.count('check: a restored home refuses reads');
  if ((await sessionAt(world, node, bucket).exists(object)) === undefined) return;
  const after = (await node.status())?.replication?.find((each) => each.bucket === bucket);
  if (after?.hold === 'restored')
    world.timeline.report('status', `${node.name} says that its copy of ${bucket} is old, but answers reads from it.`);
}
