/** When a watermark or a backup covers an object, these checks read it there. */
import { readFile } from 'node:fs/promises';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { BucketReplicationStatus, LinkStatus } from '../../../src/contracts/admin/replication-status.ts';
import { labelOf, look, tagsQuery } from '../clients/overwrites.ts';
import { contentOf } from '../clients/session.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf, publishedBucket } from '../deployment/plan.ts';
import { isRunning } from '../faults/fault.ts';
import { deleteLeftovers } from '../operator/advice.ts';
import { hasRestored, runLine } from '../operator/run-line.ts';
import { now, timeOf } from '../timeline.ts';
import type { World } from '../world.ts';
import { checkClaims, isSettled, noticeMs } from './claims.ts';
import { trueTimeOf } from './clocks.ts';
import { noteRoles } from './excuses.ts';
import type { Change, StoredObject } from './history.ts';
import { insist, objectsOf, sessionAt } from './reader.ts';
import { checkRefusals } from './splits.ts';

/** The objects that a watermark of `site` covers. The last ones are those that have changed most recently. */
function coveredObjects(world: World, bucket: string, site: string, watermarkMs: number): StoredObject[] {
  const changedMs = ({ write, deletion }: StoredObject) =>
    deletion !== undefined && deletion.returnedMs < watermarkMs ? deletion.returnedMs : write.returnedMs;
  return objectsOf(world, bucket, watermarkMs)
    .filter((object) => object.site === site || !world.history.multiPrimary.has(bucket))
    .sort((left, right) => changedMs(left) - changedMs(right));
}

/** The overwritten key whose change is the last one that a watermark of `site` covers. */
function coveredChange({ history }: World, bucket: string, site: string, watermarkMs: number) {
  const onlyFrom = history.multiPrimary.has(bucket) ? site : undefined;
  const isCovered = (each: Change) =>
    each.bucket === bucket && each.returnedMs < watermarkMs && each.site === (onlyFrom ?? each.site);
  return { key: history.changes.findLast(isCovered)?.key, onlyFrom };
}

/**
 * Tests all claims of a status that has just arrived. At each replica, it reads the latest objects, or all objects of
 * `wholeBucket`.
 */
export async function checkWatermarks(
  world: World,
  asked: Node,
  status: StoreStatus,
  wholeBucket?: string,
): Promise<void> {
  noteRoles(world, asked.site, status);
  checkClaims(world, asked, status);
  const { replication = [] } = status;
  const reads = replication.flatMap((view) =>
    view.links.map((link) =>
      checkLink(
        world,
        { bucket: view.bucket, isWhole: view.bucket === wholeBucket },
        link,
        strongestClaim(world, asked, status, { view, link }),
      ),
    ),
  );
  await Promise.all([...reads, checkRefusals(world, asked, replication), checkTarget(world, asked, status)]);
}

/** A claim that everything before `asOfMs` has arrived. */
type Claim = { readonly asOfMs: number; readonly reason: string; readonly isAboutState?: boolean };

function strongestClaim(
  world: World,
  asked: Node,
  status: StoreStatus,
  { view, link }: { readonly view: BucketReplicationStatus; readonly link: LinkStatus },
): Claim {
  const { from, to, state, pendingChanges, watermarkMs = 0 } = link;
  const asOfMs = trueTimeOf(world.deployment.hosts, watermarkMs);
  const isSender = from === asked.site && view.hold === undefined;
  const isReady = isSender && view.standby?.site === to && view.standby.state === 'ready';
  const lacksNothing =
    state === 'in-sync' || (isSender && state === 'unreachable' && pendingChanges === 0 && watermarkMs > 0);
  if (asOfMs > now() - noticeMs || !(isReady || lacksNothing) || !isSettled(world, status))
    return { asOfMs, reason: `${asked.name} gave the watermark ${timeOf(asOfMs)} for ${from} → ${to}` };
  const said = isReady
    ? `the standby ${to} is ready`
    : `${from} → ${to} is ${state} with ${pendingChanges} changes pending`;
  return { asOfMs: now() - noticeMs, reason: `${asked.name} said that ${said}`, isAboutState: true };
}

async function checkLink(
  world: World,
  { bucket, isWhole }: { readonly bucket: string; readonly isWhole: boolean },
  { from, to }: LinkStatus,
  { asOfMs, reason, isAboutState = false }: Claim,
) {
  const node = world.deployment.nodes.find(({ site, host }) => site === to && isRunning(host));
  if (node === undefined) return;
  const session = sessionAt(world, node, bucket);
  const claim = { asOfMs, isAboutState, kind: 'assurance', where: `at ${node.name}, although ${reason}` } as const;
  const objects = coveredObjects(world, bucket, from, asOfMs).slice(isWhole ? 0 : -3);
  const reads = objects
    .filter((each) => isWorthReading(world, to, each, asOfMs))
    .map(async (object) => {
      const isPresent = await session.exists(object);
      world.timeline.count('check: object before a watermark', isPresent !== undefined);
      if (isPresent !== undefined) session.record({ ...claim, object, isPresent });
    });
  const { key, onlyFrom } = coveredChange(world, bucket, from, asOfMs);
  await Promise.all([...reads, key !== undefined && reads.length > 0 && look(session, key, { ...claim, onlyFrom })]);
}

/** Reading an object again is worth its cost only after its delete, or after a fault. */
function isWorthReading(
  { history, lastFaultMs }: World,
  place: string,
  { bucket, key, deletion }: StoredObject,
  asOfMs: number,
) {
  const id = `${place} ${bucket}/${key} ${(deletion?.returnedMs ?? Infinity) < asOfMs}`;
  if ((history.assuredMs.get(id) ?? -1) > lastFaultMs) return false;
  history.assuredMs.set(id, now());
  return true;
}

/** A watermark that stands still claims nothing. So in the end the target must catch up, and have every object. */
export async function auditTarget(world: World, nodes: readonly Node[]): Promise<void> {
  const sinceMs = now();
  const hasCaughtUp = await insist(90_000, async () => {
    for (const node of nodes) {
      const status = await node.status();
      await deleteLeftovers(world, node, status?.issues);
      if (!status?.targets?.some(({ name, watermarkMs = 0 }) => name === 'nas' && watermarkMs > sinceMs)) continue;
      await checkTarget(world, node, status, Infinity);
      return true;
    }
    return undefined;
  });
  world.timeline.count('check: the target catches up', hasCaughtUp === true);
  // "Move targets before you remove or replace their site."
  const mayBeGone = world.history.excuses.some(({ limit }) => limit === 'dropped copy');
  if (!hasCaughtUp && !mayBeGone)
    world.timeline.report(
      'status',
      'No node reports a problem, but the target does not catch up; see last-status.log.',
    );
}

async function checkTarget(world: World, { name, site }: Node, status: StoreStatus, objects = 40): Promise<void> {
  const { deployment, history, timeline } = world;
  const target = status.targets?.find((each) => each.name === 'nas');
  if (target?.watermarkMs === undefined) return;
  // A target that is in sync has what its site has, which is everything only if no other site has the bucket.
  const lacksNothing = target.state === 'in-sync' && target.uncopiedObjects === 0 && deployment.sites.length === 1;
  const syncedMs = lacksNothing && isSettled(world, status) ? now() - noticeMs : 0;
  const watermarkMs = Math.max(trueTimeOf(deployment.hosts, target.watermarkMs), syncedMs);
  const watermark = timeOf(target.watermarkMs);
  const where = `at the target, although ${name} called it ${target.state}, with the watermark ${watermark}`;
  const claim = { asOfMs: watermarkMs, site, kind: 'assurance', where } as const;
  const read = (key: string) => readFile(deployment.shared('target', key)).catch(() => undefined);
  for (const object of coveredObjects(world, publishedBucket, site, watermarkMs).slice(-objects)) {
    if (!isWorthReading(world, 'target', object, watermarkMs)) continue;
    const content = await read(object.key);
    if (content?.equals(contentOf(object)) === false)
      timeline.report('data', `The target has wrong bytes for ${object.key}.`);
    history.sightings.push({ ...claim, object, isPresent: content !== undefined, returnedMs: now() });
    timeline.count('check: object at the target');
  }
  const { key, onlyFrom } = coveredChange(world, publishedBucket, site, watermarkMs);
  if (key === undefined || key.endsWith(tagsQuery)) return;
  const content = await read(key);
  const value = content && labelOf(world, content);
  history.looks.push({ ...claim, bucket: publishedBucket, key, value, onlyFrom, returnedMs: now() });
}

/** The first backup is due at once, so a healthy store soon has one. The test believes the age that `status` shows. */
async function awaitBackup({ timeline }: World, node: Node) {
  const backup = await insist(90_000, async () => {
    const backups = (await node.status())?.backups;
    if (backups?.backup.lastGoodMs === undefined) return undefined;
    return { url: backups.url, asOfMs: Math.min(now(), backups.backup.lastGoodMs) };
  });
  if (backup === undefined) timeline.report('status', `${node.name} has reported no problem, but makes no backup.`);
  return backup;
}

/** Restores the site's own bucket from its last good backup, at one of the `restorers`. The store must be healthy. */
export async function checkBackup(world: World, node: Node, restorers: readonly Node[]): Promise<void> {
  const { timeline } = world;
  const bucket = localBucketOf(node.site);
  let backup = await awaitBackup(world, node);
  // A backup from before the first write proves nothing.
  if (backup !== undefined && objectsOf(world, bucket, backup.asOfMs).length === 0) {
    await runLine(world, node, 'copyset backup create', 120_000);
    backup = await awaitBackup(world, node);
  }
  if (backup === undefined) return;
  const { url, asOfMs } = backup;
  const objects = objectsOf(world, bucket, asOfMs);
  timeline.count('check: a backup with objects', objects.length > 0);
  if (objects.length === 0) return;
  const into = `restored-${node.site}`;
  const line = `copyset backup restore ${url} s3://${bucket} --into ${into}`;
  // Even the restore of a small bucket reads all records of the snapshot.
  const timeoutMs = world.plan.longMinutes === undefined ? 120_000 : 15 * 60_000;
  const restorer = await insist(20_000, async () => {
    for (const each of restorers) if (hasRestored(await runLine(world, each, line, timeoutMs))) return each;
    return undefined;
  });
  if (!restorer) return timeline.report('status', `${node.name} reports a good backup, which cannot be restored.`);
  const session = sessionAt(world, restorer, into);
  const where = `in the backup of ${node.site}, which is said to be from ${timeOf(asOfMs)}`;
  for (const object of objects) {
    const isPresent = await insist(20_000, () => session.exists(object));
    if (isPresent === undefined) return timeline.report('status', `${object.key} ${where}: ${session.lastFailure}`);
    session.record({ object, isPresent, asOfMs, kind: 'assurance', where });
    timeline.count('check: object in a backup');
  }
  for (const key of new Set(world.history.changes.filter((each) => each.bucket === bucket).map(({ key }) => key)))
    await look(session, key, { bucket, asOfMs, kind: 'assurance', where });
}
