/** Reads for the checks, which use the root key. */
import { setTimeout as sleep } from 'node:timers/promises';
import { endpointOf, type Tenant } from '../clients/endpoints.ts';
import { Session } from '../clients/session.ts';
import { rootKey } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import type { BucketPlan } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import type { StoredObject } from './history.ts';

/** The bucket need not be in the plan; it can be a restored one. */
export function sessionAt(
  world: World,
  node: Node,
  bucket: string,
  tenant: Tenant = { name: 'root', ...rootKey },
): Session {
  const { deployment } = world;
  const { buckets } = deployment.plan;
  const plan = buckets.find(({ name }) => name === bucket) ?? { ...(buckets[0] as BucketPlan), name: bucket };
  return new Session(world, tenant, plan, endpointOf(deployment.site(node.site), node));
}

/** The acknowledged objects of a bucket, oldest first. */
export function objectsOf({ history }: World, bucket: string, beforeMs = Infinity): StoredObject[] {
  return history.objects.filter((each) => each.bucket === bucket && each.write.returnedMs < beforeMs);
}

/** Repeats `attempt` while it returns undefined. Returns undefined if it still does after `withinMs`. */
export async function insist<T>(withinMs: number, attempt: () => Promise<T | undefined>): Promise<T | undefined> {
  const endMs = now() + withinMs;
  for (;;) {
    const result = await attempt();
    if (result !== undefined || now() > endMs) return result;
    await sleep(1_000);
  }
}
