/** Many limits apply only until a site has heard of a change, or has caught up. This file ends their excuses. */
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { BucketReplicationStatus } from '../../../src/contracts/admin/replication-status.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { hasDelivered, viewOf } from './excuses.ts';
import type { Excuse } from './limits.ts';
import { objectsOf, sessionAt } from './reader.ts';

export async function watchSplits(world: World): Promise<void> {
  const { nodes } = world.deployment;
  const open = world.history.excuses.filter(({ until, toMs }) => until !== undefined && toMs === undefined);
  if (open.length === 0) return;
  const statuses = await Promise.all(nodes.map((node) => node.status()));
  const hasEnded = ({ bucket, until }: Excuse) => {
    if (until === undefined) return false;
    const own = statuses.filter((_, at) => nodes[at]?.site === until.site);
    const isOver = own.every((status) => status !== undefined && until.isOver(status));
    return isOver || haveAgreed(world, statuses, bucket, until.sinceMs);
  };
  endExcuses(open.filter(hasEnded));
}

/** Afterwards, the excuses cover no new request. Those for stale reads in one site cover no new read either. */
export function endExcuses(excuses: readonly Excuse[]): void {
  for (const excuse of excuses) {
    excuse.toMs ??= now();
    if (excuse.seenAt?.site !== undefined) excuse.seenAt.toMs ??= now();
  }
}

/** Whether all name the same home, and all links have delivered everything up to a time after `sinceMs`. */
function haveAgreed(world: World, statuses: readonly (StoreStatus | undefined)[], bucket: string, sinceMs: number) {
  const isLeftOut = (status: StoreStatus | undefined) =>
    status === undefined || status.dropped?.some((each) => each.bucket === bucket);
  const views = statuses.flatMap((status) => viewOf(status, bucket) ?? []);
  const agrees = ({ home, epoch, hold, links }: BucketReplicationStatus) =>
    home === views[0]?.home && epoch === views[0].epoch && hold === undefined && hasDelivered(world, links, sinceMs);
  return !statuses.some(isLeftOut) && views.length > 0 && views.every(agrees);
}

/** A home that knows that it was restored must refuse reads. */
export async function checkRefusals(world: World, node: Node, views: readonly BucketReplicationStatus[]) {
  for (const { bucket } of views.filter(({ hold }) => hold === 'restored')) {
    const object = objectsOf(world, bucket).at(-1);
    if (object === undefined) continue;
    world.timeline.count('check: a restored home refuses reads');
    if ((await sessionAt(world, node, bucket).exists(object)) === undefined) continue;
    if (viewOf(await node.status(), bucket)?.hold === 'restored')
      world.timeline.report(
        'status',
        `${node.name} says that its copy of ${bucket} is old, but answers reads from it.`,
      );
  }
}
