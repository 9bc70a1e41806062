/** Once the deployment is healthy and quiet, the audit reads everything in every site that should have it. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pick, type Random } from '../../../src/base/random.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { linksOf } from '../../../src/contracts/admin/replication-status.ts';
import { sessionAtEdge } from '../clients/edge.ts';
import type { Tenant } from '../clients/endpoints.ts';
import { readRegister } from '../clients/exclusion.ts';
import { stallUploads, tryAllAttacks } from '../clients/hostile.ts';
import { commit } from '../clients/hub.ts';
import { listAll } from '../clients/listings.ts';
import { put } from '../clients/objects.ts';
import { look, tagsQuery } from '../clients/overwrites.ts';
import { checkRevocation } from '../clients/revocations.ts';
import type { Session } from '../clients/session.ts';
import { actions } from '../clients/traffic.ts';
import { finishUploads } from '../clients/uploads.ts';
import { askSite } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { type BucketPlan, hubBucket, localBucketOf } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { auditTarget, checkBackup, checkWatermarks } from './assurances.ts';
import { auditCheckpoints } from './checkpoints.ts';
import { checkConflicts, checkConvergence } from './convergence.ts';
import { checkEdge } from './edge.ts';
import { findUnexplainedExit } from './exits.ts';
import type { StoredObject } from './history.ts';
import { findExcuse } from './judge.ts';
import { insist, sessionAt } from './reader.ts';
import { probe } from './survival.ts';
import { checkTeamLimits } from './teams.ts';

const patienceMs = 30_000;
/** These actions depend on state that a fault could leave stuck, so they must work again even if they did before. */
const vitalActions = ['multipart upload', 'delete', 'conditional write', 'lock', 'Hub commit', 'encrypted object'];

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
  const copies: Session[] = [];
  for (const bucket of deployment.plan.buckets) {
    const holders = views.filter((view) => mustHave(world, bucket, view));
    if (holders.length === 0) timeline.report('data', `No site is responsible for the bucket ${bucket.name}.`);
    const sessions = holders.map(({ node }) =>
      sessionAt(world, pick(random, deployment.site(node.site).nodes), bucket.name),
    );
    await Promise.all(sessions.map((session) => auditCopy(session, views)));
    await Promise.all(sessions.map((session) => auditCheckpoints(session, patienceMs)));
    await checkConvergence(sessions, patienceMs);
    for (const { node, status } of holders)
      await checkConflicts(sessionAt(world, node, bucket.name), node, status, patienceMs);
    copies.push(...sessions);
  }
  world.history.assuredMs.clear();
  await auditTarget(
    world,
    views.map(({ node }) => node),
  );
  for (const { node } of views) {
    const fresh = await node.status();
    if (fresh !== undefined) await checkWatermarks(world, node, fresh);
    // Only the active site of a protected pair restores buckets.
    await checkBackup(world, node, world.deployment.plan.isProtectedPair ? views.map((view) => view.node) : [node]);
  }
  for (const view of views) await checkWritable(world, view, random);
  await checkIsolation(world, copies, views, random);
  for (const session of copies) await finishUploads(session, now());
  await checkActions(world, copies, random);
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
  const isHere = (each: { readonly bucket: string }) => each.bucket === bucket.name;
  const fail = (key: string) =>
    timeline.report(
      'data',
      `${endpoint.host.name} is healthy, but cannot read ${bucket.name}/${key}: ${session.lastFailure}`,
    );
  // A write without an answer may be absent, but it must be neither torn nor unreadable.
  for (const object of history.objects.filter(isHere)) {
    const isPresent = await insist(patienceMs, () => session.exists(object));
    if (isPresent === undefined) return fail(object.key);
    timeline.count('check: object at the end');
    if (isPresent || object.deletion || !(await isSetAside(world, object, views)))
      session.record({ object, isPresent, asOfMs: now(), kind: 'audit' });
    if (isPresent) await auditProperties(session, object);
    if (object.deletion !== undefined) await auditVersion(session, object, views);
  }
  for (const version of history.versions.filter((each) => isHere(each) && !each.deletion))
    await auditVersion(session, version, views);
  for (const key of new Set(history.changes.filter(isHere).map(({ key }) => key))) {
    const read = async () =>
      (await look(session, key, { kind: 'audit', onlyFrom: undefined })) || key.endsWith(tagsQuery) || undefined;
    if (!(await insist(patienceMs, read))) return fail(key);
    timeline.count('check: overwritten key at the end');
  }
  for (const key of new Set(history.registers.filter(isHere).map(({ key }) => key)))
    if (!(await insist(patienceMs, () => readRegister(session, key, true)))) return fail(key);
}

async function auditProperties(session: Session, object: StoredObject): Promise<void> {
  const { key, tag, lock } = object;
  const tags = tag === undefined ? undefined : await session.s3('GET', key + tagsQuery);
  if (tags?.status === 200 && !tags.body.includes(`<Value>${tag}</Value>`)) session.reportWrong(object, 'tags');
  if (lock === undefined) return;
  const { status, headers } = await session.s3('HEAD', key);
  const text = `${object.bucket}/${key} has lost its lock at ${session.endpoint.host.name}.`;
  if (status === 200 && Object.entries(lock.headers).some(([name, value]) => headers[name] !== value))
    session.world.history.breaches.push({ promise: 'retention', text, reliesOn: [lock.request] });
}

/** A delete marker or a newer version hides a version that has an id, but nothing in a run may remove it. */
async function auditVersion(session: Session, version: StoredObject, views: readonly View[]): Promise<void> {
  const { world, bucket, endpoint } = session;
  const { versionId = 'null', key } = version;
  if (versionId === 'null') return;
  world.timeline.count(`check: ${bucket.versioning === 'object lock' ? 'locked' : 'noncurrent'} version`);
  if (await insist(patienceMs, () => session.exists(version, `?versionId=${versionId}`))) return;
  if (
    findExcuse(world.history, 'lost writes', { ...version, ...version.write }) ||
    (await isSetAside(world, version, views))
  )
    return;
  world.timeline.report('retention', `Version ${versionId} of ${bucket.name}/${key} is gone at ${endpoint.host.name}.`);
}

/**
 * If a limit allows it, searches the buckets with writes that were set aside, and the independent copies of the
 * object's own bucket.
 */
async function isSetAside(world: World, object: StoredObject, views: readonly View[]): Promise<boolean> {
  const { history, timeline } = world;
  const excuse = findExcuse(history, 'set-aside writes', { ...object, ...object.write });
  if (excuse === undefined || object.write.returnedMs === Infinity) return false;
  const { tenant, repository, key } = object;
  const prefix = repository === undefined ? key : `private/models/${tenant}/${repository}/`;
  for (const { node, status } of views) {
    const buckets = (status.unreplicated ?? []).map(({ bucket }) => bucket);
    if (history.isIndependent(object.bucket, node.site)) buckets.push(object.bucket);
    for (const session of buckets.map((bucket) => sessionAt(world, node, bucket))) {
      const listed = await insist(patienceMs, () => listAll(session, 'versions', prefix));
      const found = listed?.find(
        (each) => each.key.endsWith(key) && each.etag && (!object.etag || each.etag === object.etag),
      );
      const { repository: _, ...file } = { ...object, key: found?.key ?? key };
      if (found === undefined || !(await session.exists(file, `?versionId=${found.versionId}`))) continue;
      timeline.count(`excuse: ${excuse.limit}`);
      return true;
    }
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

/**
 * Faults may make any request fail. Without this check, a store that refuses all of one kind would pass. A short run
 * may also have ended before an action was tried.
 */
async function checkActions(world: World, copies: readonly Session[], random: Random): Promise<void> {
  const { timeline, tenants } = world;
  for (const [name, { act, fits, isCostly }] of Object.entries(actions)) {
    const sessions = copies.filter(({ bucket }) => fits(bucket));
    const isDue = vitalActions.includes(name) || !(isCostly || timeline.counts[`request: ${name}`]?.effective);
    if (!isDue || sessions.length === 0 || timeline.hasGivenUp) continue;
    let lastFailure = '';
    const isDone = await insist(patienceMs, async () => {
      const session = pick(random, sessions).as(tenants[0] as Tenant);
      if (await act(session, random)) return true;
      lastFailure = session.lastFailure;
      // The action may have lacked an object to work on.
      await (session.bucket.name === hubBucket ? commit : put)(session, random);
      return undefined;
    });
    timeline.count(`request: ${name}`, isDone === true);
    if (!isDone) timeline.report('status', `The store is healthy, but no ${name} works. ${lastFailure}`);
  }
}

/**
 * Every run attacks a bucket, the Hub with the admin API, and the edge. To save time, only one of them is attacked
 * thoroughly.
 */
async function checkIsolation(world: World, copies: readonly Session[], views: readonly View[], random: Random) {
  for (const { node } of views.filter(({ status }) => status.group?.isRemoved === false || views.length === 1))
    for (const revocation of world.history.revocations.slice(-8)) await checkRevocation(world, node.site, revocation);
  const edge = sessionAtEdge(world, pick(random, world.edge.nodes), world.hostile);
  const kinds = Map.groupBy(copies, ({ bucket }) => bucket.name === hubBucket);
  const entrances = [...kinds.values().map((sessions) => pick(random, sessions)), edge];
  const thorough = pick(random, entrances);
  for (const session of entrances) await tryAllAttacks(session, random, session === thorough);
}

async function checkFairness(world: World, node: Node, random: Random): Promise<void> {
  if (world.timeline.hasGivenUp) return;
  using _stalled = await stallUploads(sessionAt(world, node, localBucketOf(node.site), world.hostile));
  const isServed = async () => (await probe(world, node, 'writes', random)) === undefined || undefined;
  world.timeline.count('check: writes beside stalled uploads');
  if (!(await insist(10_000, isServed)))
    world.timeline.report('isolation', `Stalled uploads of one tenant stop the others at ${node.name}.`);
}

/** Reports the internal errors that servers have logged, and the servers that have crashed. */
export async function checkLogs({ deployment, history, timeline }: World): Promise<void> {
  for (const file of (await readdir(timeline.folder)).filter((name) => name.endsWith('.copyset.log'))) {
    const lines = (await readFile(join(timeline.folder, file), 'utf8')).split('\n');
    const bug = lines.find((line) => line.includes('"code":"bug"'));
    if (bug !== undefined) timeline.report('crash', `${file} has an internal error: ${bug.slice(0, 900)}`);
  }
  for (const host of deployment.hosts) {
    if (!host.exits.some(({ server }) => server === 'copyset')) continue;
    const exit = findUnexplainedExit(host, await readFile(host.logOf('copyset'), 'utf8'), history.fullSystemDisks);
    if (exit !== undefined) timeline.report('crash', `The server on ${host.name} has ended with ${exit}.`);
  }
}
