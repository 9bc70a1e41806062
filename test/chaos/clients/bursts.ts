/** Requests that come on top of the steady traffic, so that a fault or a job is certain to meet some. */
import { pick, type Random, seededRandom, shuffled } from '../../../src/base/random.ts';
import { sessionAt } from '../checks/reader.ts';
import type { Node } from '../deployment/node.ts';
import { hubBucket } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import { compareAndSet } from './exclusion.ts';
import { commit } from './hub.ts';
import { copy, put, remove } from './objects.ts';
import { putInParts } from './uploads.ts';

/** Starts a few changes in every bucket of these nodes at once. Each promise says whether its change was made. */
export function startBurst(world: World, nodes: readonly Node[], random: Random): Promise<boolean>[] {
  const { deployment, history, tenants } = world;
  return deployment.plan.buckets.flatMap(({ name, sites }) => {
    const holders = nodes.filter(({ site }) => sites.includes(site) && !history.isIndependent(name, site));
    if (holders.length === 0) return [];
    const others = shuffled(random, [putInParts, copy, remove, compareAndSet]).slice(0, 2);
    return (name === hubBucket ? [commit] : [put, ...others]).map((action) =>
      action(sessionAt(world, pick(random, holders), name, tenants[0]), seededRandom(random.integer(2 ** 31))),
    );
  });
}
