/** Reads at the edge, or at any member if it is a fleet. */
import { pick } from '../../../src/base/random.ts';
import type { StoredObject } from '../checks/history.ts';
import type { Node } from '../deployment/node.ts';
import { type BucketPlan, chance, publishedBucket } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import type { Endpoint, Tenant } from './endpoints.ts';
import { type Action, chooseObject } from './objects.ts';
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

/** The reader has the key of the object's tenant, or the edge's own key, which must not open an encrypted object. */
export const readAtEdge: Action = async ({ world }, random) => {
  const { edge, history, timeline } = world;
  const published = history.objects.filter((each) => each.bucket === publishedBucket);
  const object = chooseObject(published, random);
  if (object === undefined) return false;
  const node = pick(random, edge.nodes);
  const session = sessionAtEdge(world, node, chance(random, 0.3) ? edge.key : tenantOf(world, object));
  const isServed = (await session.exists(object)) === true;
  if (isServed && session.tenant === edge.key && session.bucket.isEncrypted)
    timeline.report('isolation', `The edge's own key has read the encrypted object ${object.key} at ${node.name}.`);
  return isServed;
};
