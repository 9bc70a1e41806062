/**
 * A tenant who saves large files that differ a little, so that they cross links as differences. All members of the edge
 * load each file at once. The files are in the history, so other clients copy and delete them, and the audit reads
 * them.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.ts';
import { MiB } from '../../../src/base/units.ts';
import type { Site } from '../deployment/deployment.ts';
import type { World } from '../world.ts';
import { publishedPlan, sessionAtEdge } from './edge.ts';
import { chooseEndpoint, type Tenant } from './endpoints.ts';
import { beginWrite, endWrite } from './objects.ts';
import { contentOf, Session } from './session.ts';

/** Smaller files get no base. */
export const weightsBytes = 8 * MiB + 1001;
/** The header grows at step 10, which shifts the rest of the file. The smallest disks have no space for more steps. */
const steps = { first: [9, 10], later: [11, 12, 13, 14, 15] };
const pauseMs = 25_000;

/** Takes two steps before any fault, so that even the shortest run sends a difference and fills the caches. */
export async function beginTraining(world: World, random: Random): Promise<void> {
  if (world.deployment.plan.differences === undefined) return;
  for (const step of steps.first) await saveAndLoad(world, step, random);
}

/** Resolves after the last step, or after `signal` has aborted and all requests have ended. */
export async function continueTraining(world: World, random: Random, signal: AbortSignal): Promise<void> {
  if (world.deployment.plan.differences === undefined) return;
  for (const step of steps.later) {
    await sleep(pauseMs, undefined, { signal }).catch(() => undefined);
    if (signal.aborted) return;
    await saveAndLoad(world, step, random);
  }
}

async function saveAndLoad(world: World, step: number, random: Random): Promise<void> {
  const { deployment, history, timeline, edge } = world;
  const [tenant, site, bucket] = [world.tenants[0] as Tenant, deployment.sites[0] as Site, publishedPlan(world)];
  if (history.isIndependent(bucket.name, site.name)) return;
  const session = new Session(world, tenant, bucket, chooseEndpoint(site, random));
  const key = `${tenant.name}/a/step-${step}/weights`;
  const object = beginWrite(session, random, { key, label: `weights#${step}`, bytes: weightsBytes });
  timeline.count('request: save weights', endWrite(object, await session.s3('PUT', key, { body: contentOf(object) })));
  const loads = await Promise.all(edge.nodes.map((node) => sessionAtEdge(world, node, tenant).exists(object)));
  for (const isLoaded of loads) timeline.count('request: load weights at the edge', isLoaded === true);
}
