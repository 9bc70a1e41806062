/** After the faults have ended, the operator does only what `status` says, until no node reports a problem. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { StoreStatus } from '../../../src/clients/admin/contract.ts';
import type { Issue } from '../../../src/clients/admin/issues.ts';
import { linksOf } from '../../../src/clients/admin/replication-status.ts';
import { type Node, unfinishedChange } from '../deployment/node.ts';
import { applyRemedy, permittedRemedies } from '../operator/operator.ts';
import { runLine } from '../operator/run-line.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { insist } from './reader.ts';

/** The recovery has failed if no obstacle has come or gone for this long, or if it takes three times as long. */
const patienceMs = 100_000;
/** Most problems end by themselves, so the operator waits this long before each remedy. */
const hesitationMs = 10_000;

/** `id` stays the same while the numbers in `text` change. */
type Obstacle = { readonly node: Node; readonly id: string; readonly text: string; readonly issue?: Issue };

/** Returns whether the deployment is healthy, and all links have delivered what was written before this call. */
export async function recover(world: World): Promise<boolean> {
  const { deployment, timeline } = world;
  for (const { node, line } of world.unfinished.splice(0)) {
    await insist(30_000, async () => (await node.isReady()) || undefined);
    await runLine(world, node, line);
  }
  const startedMs = now();
  const attempts = new Map<string, { count: number; dueMs: number }>();
  let changedMs = startedMs;
  for (;;) {
    for (const host of deployment.hosts) host.boot();
    const statuses = await Promise.all(deployment.nodes.map((node) => node.status()));
    const obstacles = deployment.nodes.flatMap((node, at) => obstaclesAt(node, statuses[at], startedMs));
    if (obstacles.length === 0) return true;
    if (now() > Math.min(changedMs + patienceMs, startedMs + 3 * patienceMs)) {
      for (const status of statuses) timeline.log('last-status', JSON.stringify(status));
      for (const { node, text } of new Map(obstacles.map((each) => [each.id, each])).values())
        timeline.report('advice', `${node.name} still says: ${text}`);
      return false;
    }
    for (const { id } of obstacles.filter(({ id }) => !attempts.has(id))) {
      attempts.set(id, { count: 0, dueMs: now() + hesitationMs });
      changedMs = now();
    }
    const dueMsOf = ({ id }: Obstacle) => attempts.get(id)?.dueMs ?? 0;
    const [next] = obstacles
      .filter((each) => each.issue && permittedRemedies(world, each.issue).length > 0 && dueMsOf(each) < now())
      .sort((left, right) => dueMsOf(left) - dueMsOf(right));
    if (next?.issue !== undefined) {
      const count = attempts.get(next.id)?.count ?? 0;
      const remedies = permittedRemedies(world, next.issue);
      const remedy = remedies[count % remedies.length];
      if (remedy !== undefined) await applyRemedy(world, next.node, next.issue, remedy);
      attempts.set(next.id, { count: count + 1, dueMs: now() + hesitationMs });
    }
    await sleep(1_500);
  }
}

function obstaclesAt(node: Node, status: StoreStatus | undefined, sinceMs: number): Obstacle[] {
  const obstacle = (subject: string, text: string) => ({ node, id: `${node.site} ${subject}`, text });
  if (status === undefined) return [obstacle(node.name, 'nothing, because it does not answer.')];
  const problems = (status.issues ?? []).filter(({ severity }) => severity === 'problem');
  if (problems.length > 0)
    return problems.map((issue) => ({
      ...obstacle(`${issue.code} ${JSON.stringify(issue.about)}`, `[${issue.code}] ${issue.message}`),
      issue,
    }));
  if (status.safety !== 'safe') return [obstacle('safety', status.summary)];
  const failingJob = status.issues?.find(({ code }) => code === 'job.failing');
  if (failingJob !== undefined) return [obstacle('jobs', failingJob.message)];
  const change = unfinishedChange(status);
  if (change !== undefined) return [obstacle('members', change)];
  // After a clock was corrected, the schedule must replace such a backup by itself.
  if ((status.backups?.backup.lastGoodMs ?? 0) > now())
    return [obstacle('backup', 'its last backup is in the future.')];
  return linksOf(status.replication ?? [])
    .filter(({ state, watermarkMs = 0 }) => state !== 'in-sync' || watermarkMs < sinceMs)
    .map((link) => obstacle(`${link.bucket} ${link.from} ${link.to}`, `a link is behind: ${JSON.stringify(link)}`));
}
