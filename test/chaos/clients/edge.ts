/** Reads at the edge, or at any member if it is a fleet. */
import { pick } from '../../../src/base/random.ts';
import type { S3Answer } from '../../support/client.ts';
import { wasClockWrong } from '../checks/clocks.ts';
import type { StoredObject } from '../checks/history.ts';
import type { Node } from '../deployment/node.ts';
import { type BucketPlan, chance, publishedBucket } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import type { Endpoint, Tenant } from './endpoints.ts';
import { type Action, beginWrite, chooseObject, chooseRange, readBack, write } from './objects.ts';
import { valueIn } from './overwrites.ts';
import { Session } from './session.ts';

export function edgeEndpoint({ host }: Node): Endpoint {
  return { site: 'edge', host, hasTls: false };
}

export function publishedPlan({ deployment }: World): BucketPlan {
  return deployment.plan.buckets.find(({ name }) => name === publishedBucket) as BucketPlan;
}

export function sessionAtEdge(world: World, node: Node, key: Tenant): Session {
  return new Session(world, key, publishedPlan(world), edgeEndpoint(node));
}

export function tenantOf({ tenants }: World, { tenant }: StoredObject): Tenant {
  return tenants.find(({ name }) => name === tenant) as Tenant;
}

/** Returns the site that the machine calls, or undefined if it does not answer. */
export async function upstreamOf({ deployment }: World, { admin }: Node): Promise<string | undefined> {
  const status = await admin.statusAtEdge({}, { signal: AbortSignal.timeout(5_000) }).catch(() => undefined);
  return deployment.nodes.find(({ host }) => status?.upstream[0]?.startsWith(`${host.address}:`))?.site;
}

/**
 * Says what an answer of the edge had to show. If the upstream has decided it, that is what a client of the upstream
 * must see. Otherwise it is everything that is older than the view.
 */
function freshnessOf(session: Session, { headers }: S3Answer, calledMs: number, site: string) {
  const { world, bucket, endpoint } = session;
  const { history, deployment } = world;
  const age = headers['x-copyset-view-age'];
  if (age === undefined)
    return { ...session.readAsOf(calledMs), site, onlyFrom: bucket.readsLatest ? undefined : site };
  // "The age of a view trusts the edge's clock", and the watermark of an upstream that is a replica.
  if (wasClockWrong(deployment.hosts, history.edgeViewMs.get(endpoint.host.name) ?? 0)) return undefined;
  const where = `at ${endpoint.host.name}, whose view was said to be ${String(age)} seconds old`;
  const onlyFrom = history.multiPrimary.has(bucket.name) ? site : undefined;
  return { ...session.readAsOf(calledMs - 1000 * Number(age)), kind: 'assurance', site, where, onlyFrom } as const;
}

/** Returns whether the edge has the object, or undefined if it does not say. */
export async function readThroughEdge(world: World, node: Node, key: Tenant, object: StoredObject) {
  const { history, timeline, edge } = world;
  const session = sessionAtEdge(world, node, key);
  const isOverwritten = history.versions.includes(object);
  const site = await upstreamOf(world, node);
  const calledMs = now();
  const answer = await (isOverwritten ? session.s3('GET', object.key) : session.read(object));
  const isEncrypted = session.bucket.isEncrypted || object.headers?.['x-amz-server-side-encryption'] !== undefined;
  const isBarred = isEncrypted && key === edge.key;
  if (isBarred && answer.status === 200)
    timeline.report('isolation', `The edge's own key has read the encrypted object ${object.key} at ${node.name}.`);
  const isPresent =
    isBarred && answer.status === 403 && answer.body.includes('encrypted') ? true : session.presenceIn(answer);
  if (isPresent === undefined || site === undefined || site !== (await upstreamOf(world, node))) return isPresent;
  const claim = history.isIndependent(object.bucket, site) ? undefined : freshnessOf(session, answer, calledMs, site);
  timeline.count('check: freshness of the edge', claim !== undefined);
  const seen = isOverwritten ? valueIn(session, object.key, answer) : undefined;
  if (claim !== undefined && seen !== undefined) history.looks.push({ ...claim, ...seen });
  if (isOverwritten) return isPresent;
  if (claim !== undefined && object.site === (claim.onlyFrom ?? object.site))
    session.record({ ...claim, object, isPresent });
  if (isPresent && 'x-copyset-view-age' in answer.headers)
    history.edgeViewMs.set(node.name, Math.max(object.write.calledMs, history.edgeViewMs.get(node.name) ?? 0));
  return isPresent;
}

/** Reads a new, a deleted or an overwritten object with the key of its tenant, and with that of the edge. */
export const readAtEdge: Action = async (session, random) => {
  const { world } = session;
  const { objects, versions } = world.history;
  const kind = session.deal(random, 'edge', [objects, objects, objects.filter(({ deletion }) => deletion), versions]);
  const object = chooseObject(
    kind.filter(({ bucket }) => bucket === publishedBucket),
    random,
  );
  if (object === undefined) return false;
  const [node, tenant] = [pick(random, world.edge.nodes), tenantOf(world, object)];
  if (kind === objects && chance(random, 0.5))
    await sessionAtEdge(world, node, tenant).read(object, '', chooseRange(object, random));
  const reads = [tenant, world.edge.key].map((key) => readThroughEdge(world, node, key, object));
  return !(await Promise.all(reads)).includes(undefined);
};

/** "A client that writes through the edge reads its write there." */
export const writeAtEdge: Action = async ({ world, tenant }, random) => {
  const node = pick(random, world.edge.nodes);
  const site = await upstreamOf(world, node);
  if (site === undefined || world.history.isIndependent(publishedBucket, site)) return false;
  const session = new Session(world, tenant, publishedPlan(world), { ...edgeEndpoint(node), site });
  const object = beginWrite(session, random);
  if (!(await write(session, object))) return false;
  // The promise holds "unless the edge cannot catch up", which an upstream that is a replica may also prevent.
  const hasCaughtUp =
    object.write.returnedMs - object.write.calledMs < 10_000 &&
    world.lastFaultMs < object.write.calledMs &&
    (world.history.roles.get(`${publishedBucket} ${site}`)?.view.home ?? site) === site;
  // If the edge has moved meanwhile, the test cannot tell which site has the write.
  if (site !== (await upstreamOf(world, node))) object.write.returnedMs = Infinity;
  return await readBack(hasCaughtUp && !session.bucket.isEncrypted ? session.as(world.edge.key) : session, object);
};
