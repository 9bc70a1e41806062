/** Once the deployment is healthy and quiet, the audit reads everything in every site that should have it. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pick, type Random } from '../../../src/base/random.ts';
import type { StoreStatus } from '../../../src/clients/admin/contract.ts';
import { linksOf } from '../../../src/clients/admin/replication-status.ts';
import { readRegister } from '../clients/exclusion.ts';
import { stallUploads } from '../clients/hostile.ts';
import { put } from '../clients/objects.ts';
import type { Session } from '../clients/session.ts';
import { actions } from '../clients/traffic.ts';
import { askSite } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { type BucketPlan, hubBucket, localBucketOf, publishedBucket } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { checkBackup, checkWatermarks } from './assurances.ts';
import { auditCheckpoints } from './checkpoints.ts';
import { checkEdge } from './edge.ts';
import type { StoredObject } from './history.ts';
import { findExcuse } from './judge.ts';
import { insist, objectsOf, sessionAt } from './reader.ts';
import { probe } from './survival.ts';
import { checkTeamLimits } from './teams.ts';

const patienceMs = 30_000;

type View = { readonly node: Node; readonly status: StoreStatus };

export async function audit(world: World, random: Random): Promise<void> {
  const { deployment, timeline } = world;
  const views: View[] = [];
  for (const site of deployment.sites) {
    const view = await insist(patienceMs, () => askSite(site));
    if (view === undefined) return timeline.report('status', `Site ${site.name} was healthy, and no longer answers.`);
    timeline.log('last-status', JSON.stringify(view.status));
    views.push(view);
  }
  countDifferences(world, views);
  for (const bucket of deployment.plan.buckets) {
    const holders = views.filter((view) => mustHave(world, bucket, view));
    if (holders.length === 0) timeline.report('data', `No site is responsible for the bucket ${bucket.name}.`);
    const sessions = holders.map(({ node }) =>
      sessionAt(world, pick(random, deployment.site(node.site).nodes), bucket.name),
    );
    await Promise.all(sessions.map((session) => auditCopy(session, views)));
    await Promise.all(sessions.map((session) => auditCheckpoints(session, patienceMs)));
  }
  for (const { node, status } of views) {
    await checkWatermarks(world, node, status);
    await checkBackup(world, node, status);
  }
  for (const view of views) await checkWritable(world, view, random);
  await checkActions(world, views, random);
  await checkEdge(world);
  await checkFairness(world, pick(random, deployment.nodes), random);
  await checkTeamLimits(world, random, patienceMs);
}

/** Faults can leave a run without a base, so the report only shows how often differences were really sent. */
function countDifferences({ deployment, timeline }: World, views: readonly View[]): void {
  if (deployment.plan.differences === undefined) return;
  const links = views.flatMap(({ status }) => linksOf(status.replication ?? []));
  const edges = views.flatMap(({ status }) => status.edges ?? []);
  const hasSaved = ({ savedBytes = 0 }: { readonly savedBytes?: number | undefined }) => savedBytes > 0;
  if (links.length > 0) timeline.count('check: differences between sites', links.some(hasSaved));
  timeline.count('check: differences to the edge', edges.some(hasSaved));
}

function mustHave({ history }: World, { name, sites }: BucketPlan, { node, status }: View): boolean {
  const isReplicated = status.replication?.some(({ bucket }) => bucket === name) ?? false;
  return (isReplicated || sites.includes(node.site)) && !history.isIndependent(name, node.site);
}

async function auditCopy(session: Session, views: readonly View[]): Promise<void> {
  const { world, bucket, endpoint } = session;
  const { timeline, history } = world;
  for (const object of objectsOf(world, bucket.name)) {
    const name = `${bucket.name}/${object.key}`;
    const isPresent = await insist(patienceMs, () => session.exists(object));
    if (isPresent === undefined)
      return timeline.report(
        'data',
        `${endpoint.host.name} is healthy, but cannot read ${name}: ${session.lastFailure}`,
      );
    timeline.count('check: object at the end');
    const write = { ...object, ...object.write };
    const maySetAside = findExcuse(history, 'set-aside writes', write);
    if (!isPresent && !object.deletion && maySetAside && (await isSetAside(world, object, views)))
      timeline.count(`excuse: ${maySetAside.limit}`);
    else session.record({ object, isPresent, asOfMs: now(), kind: 'audit' });

    // A delete marker hides a version, but nothing in a run may remove it.
    const isVersion = object.deletion !== undefined && (object.versionId ?? 'null') !== 'null';
    const keepsVersions = bucket.versioning === 'object lock' || bucket.versioning === 'enabled';
    if (!isVersion || !keepsVersions || maySetAside || findExcuse(history, 'lost writes', write)) continue;
    timeline.count(`check: ${bucket.versioning === 'object lock' ? 'locked' : 'noncurrent'} version`);
    if (!(await insist(patienceMs, () => session.exists(object, `?versionId=${object.versionId}`))))
      timeline.report('retention', `Version ${object.versionId} of ${name} is gone at ${endpoint.host.name}.`);
  }
  // A write without an answer may be absent, but `exists` reports it if it is torn.
  const unanswered = history.objects.filter(
    (each) => each.bucket === bucket.name && each.write.returnedMs === Infinity,
  );
  for (const object of unanswered) await session.exists(object);
  const registers = history.registers.filter((each) => each.bucket === bucket.name).map(({ key }) => key);
  for (const key of new Set(registers)) await insist(patienceMs, () => readRegister(session, key, true));
}

/** Searches the buckets with writes that were set aside, and the copies that have become independent. */
async function isSetAside(world: World, object: StoredObject, views: readonly View[]): Promise<boolean> {
  // A commit consists of objects whose keys the client does not know.
  if (object.bucket === hubBucket) return true;
  for (const { node, status } of views) {
    const buckets = (status.unreplicated ?? []).map(({ bucket }) => bucket);
    if (world.history.isIndependent(object.bucket, node.site)) buckets.push(object.bucket);
    for (const bucket of buckets) if (await sessionAt(world, node, bucket).exists(object)) return true;
  }
  return false;
}

async function checkWritable(world: World, view: View, random: Random): Promise<void> {
  const buckets = world.deployment.plan.buckets.filter(
    (each) => each.name !== hubBucket && mustHave(world, each, view),
  );
  for (const node of world.deployment.site(view.node.site).nodes) {
    for (const { name } of buckets) {
      const session = sessionAt(world, node, name, pick(random, world.tenants));
      if (await insist(patienceMs, async () => (await put(session, random)) || undefined)) continue;
      return world.timeline.report(
        'status',
        `${node.name} is healthy, but refuses writes to ${name}: ${session.lastFailure}`,
      );
    }
  }
}

/** Faults may make any request fail. Without this check, a store that refuses all of one kind would pass. */
async function checkActions(world: World, views: readonly View[], random: Random): Promise<void> {
  for (const [name, action] of Object.entries(actions)) {
    const wanted = name === 'Hub commit' ? hubBucket : publishedBucket;
    const bucket = world.deployment.plan.buckets.find((each) => each.name === wanted) as BucketPlan;
    const node = views.find((view) => mustHave(world, bucket, view))?.node;
    if (node === undefined || world.timeline.findings.length > 0) return;
    const session = sessionAt(world, node, wanted, name === 'attack' ? world.hostile : world.tenants[0]);
    if (await insist(patienceMs, async () => (await action(session, random)) || undefined)) continue;
    world.timeline.report('status', `${node.name} is healthy, but no ${name} works. ${session.lastFailure}`);
  }
}

async function checkFairness(world: World, node: Node, random: Random): Promise<void> {
  if (world.timeline.findings.length > 0) return;
  using _stalled = await stallUploads(sessionAt(world, node, localBucketOf(node.site), world.hostile));
  const isServed = async () => (await probe(world, node, 'writes', random)) === undefined || undefined;
  world.timeline.count('check: writes beside stalled uploads');
  if (!(await insist(10_000, isServed)))
    world.timeline.report('isolation', `Stalled uploads of one tenant stop the others at ${node.name}.`);
}

/** Reports the internal errors that servers have logged, and the servers that have crashed. */
export async function checkLogs({ deployment, timeline }: World): Promise<void> {
  for (const file of (await readdir(timeline.folder)).filter((name) => name.endsWith('.copyset.log'))) {
    const lines = (await readFile(join(timeline.folder, file), 'utf8')).split('\n');
    const bug = lines.find((line) => line.includes('"code":"bug"'));
    if (bug !== undefined) timeline.report('crash', `${file} has an internal error: ${bug.slice(0, 900)}`);
  }
  for (const { name, exits } of deployment.hosts) {
    const crash = exits.find(({ server, code }) => server === 'copyset' && code !== 2 && code !== 3);
    if (crash !== undefined)
      timeline.report('crash', `The server on ${name} has ended with ${crash.code ?? 'a signal'}.`);
  }
}
