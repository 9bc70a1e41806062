/** When a watermark or a backup covers an object, these checks read it there. */
import { readdir, readFile } from 'node:fs/promises';
import type { StoreStatus } from '../../../src/clients/admin/contract.ts';
import { linksOf } from '../../../src/clients/admin/replication-status.ts';
import { contentOf } from '../clients/session.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf, publishedBucket } from '../deployment/plan.ts';
import { isRunning } from '../faults/fault.ts';
import { runLine } from '../operator/run-line.ts';
import { now, timeOf } from '../timeline.ts';
import type { World } from '../world.ts';
import type { StoredObject } from './history.ts';
import { insist, objectsOf, sessionAt } from './reader.ts';

/** A watermark is a time by its site's clock, so the test cannot compare it with its own once that clock was wrong. */
function hasTrueClock({ deployment }: World, site: string): boolean {
  return deployment.nodes.every((node) => node.site !== site || !node.host.hadWrongClock);
}

/** The objects that a watermark of `site` covers. The last ones are those that have changed most recently. */
function coveredObjects(world: World, bucket: string, site: string, watermarkMs: number): StoredObject[] {
  const changedMs = ({ write, deletion }: StoredObject) =>
    deletion !== undefined && deletion.returnedMs < watermarkMs ? deletion.returnedMs : write.returnedMs;
  return objectsOf(world, bucket, watermarkMs)
    .filter((object) => object.site === site || !world.history.multiPrimary.has(bucket))
    .sort((left, right) => changedMs(left) - changedMs(right));
}

export async function checkWatermarks(world: World, asked: Node, status: StoreStatus): Promise<void> {
  const reads = linksOf(status.replication ?? []).flatMap(({ bucket, from, to, watermarkMs: asOfMs }) => {
    const node = world.deployment.nodes.find(({ site, host }) => site === to && isRunning(host));
    if (node === undefined || asOfMs === undefined || !hasTrueClock(world, from)) return [];
    const session = sessionAt(world, node, bucket);
    const where = `at ${node.name}, although ${asked.name} gave the watermark ${timeOf(asOfMs)} for ${from} → ${to}`;
    return coveredObjects(world, bucket, from, asOfMs)
      .slice(-3)
      .map(async (object) => {
        const lacksBucket = () => session.lastFailure.includes('NoSuchBucket');
        const isPresent = (await session.exists(object)) ?? (lacksBucket() ? false : undefined);
        world.timeline.count('check: object before a watermark', isPresent !== undefined);
        if (isPresent !== undefined) session.record({ object, isPresent, asOfMs, kind: 'assurance', where });
      });
  });
  await Promise.all([...reads, checkTarget(world, asked, status)]);
}

async function checkTarget(world: World, { name, site }: Node, { targets = [] }: StoreStatus): Promise<void> {
  const asOfMs = targets.find((target) => target.name === 'nas')?.watermarkMs;
  if (asOfMs === undefined || !world.deployment.sites.every((each) => hasTrueClock(world, each.name))) return;
  await excuseTargetMove(world, site, asOfMs);
  const where = `at the target, although ${name} gave the watermark ${timeOf(asOfMs)}`;
  for (const object of coveredObjects(world, publishedBucket, site, asOfMs).slice(-40)) {
    const content = await readFile(world.deployment.shared('target', object.key)).catch(() => undefined);
    if (content?.equals(contentOf(object)) === false)
      world.timeline.report('data', `The target has wrong bytes for ${object.key}.`);
    const isPresent = content !== undefined;
    world.history.sightings.push({
      object,
      isPresent,
      asOfMs,
      returnedMs: now(),
      site,
      kind: 'assurance',
      isAtTarget: true,
      where,
    });
    world.timeline.count('check: object at the target');
  }
}

/** Each move gives the target a new id, which names a directory there. So a move away and back is noticed, too. */
export async function targetHostingSite({ deployment }: World, site: string): Promise<string> {
  return [site, ...(await readdir(deployment.shared('target', '.copyset-target'))).sort()].join(' ');
}

/**
 * Deletes before the previous watermark were not pending, and a new hosting site has no watermark until its scan ends.
 */
async function excuseTargetMove(world: World, site: string, watermarkMs: number): Promise<void> {
  const { target, excuses } = world.history;
  const hostingSite = await targetHostingSite(world, site);
  if (!target.hostingSites.has(hostingSite))
    excuses.push({ limit: 'moved target', bucket: publishedBucket, fromMs: target.watermarkMs, toMs: now() });
  target.hostingSites.add(hostingSite);
  target.watermarkMs = watermarkMs;
}

/** Restores the site's own bucket from its last good backup. The store must be healthy. */
export async function checkBackup(world: World, node: Node, { backups }: StoreStatus): Promise<void> {
  const { timeline } = world;
  if (backups?.backup.lastGoodMs === undefined) return;
  // The test believes the age that `status` shows.
  const asOfMs = Math.min(now(), backups.backup.lastGoodMs);
  const bucket = localBucketOf(node.site);
  const objects = objectsOf(world, bucket, asOfMs);
  if (objects.length === 0) return;
  const line = `copyset backup restore ${backups.url} s3://${bucket} --into restored`;
  const isRestored = await insist(
    20_000,
    async () => (await runLine(world, node, line, 120_000)).code === 0 || undefined,
  );
  if (!isRestored) return timeline.report('status', `${node.name} reports a good backup, which cannot be restored.`);
  const session = sessionAt(world, node, 'restored');
  const where = `in the backup of ${node.site}, which is said to be from ${timeOf(asOfMs)}`;
  for (const object of objects) {
    const isPresent = await insist(20_000, () => session.exists(object));
    if (isPresent === undefined) return timeline.report('status', `${object.key} ${where}: ${session.lastFailure}`);
    session.record({ object, isPresent, asOfMs, kind: 'assurance', where });
    timeline.count('check: object in a backup');
  }
}
