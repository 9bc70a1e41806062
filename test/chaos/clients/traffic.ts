/** Starts requests at a steady rate, whether or not the earlier ones have been answered. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { chance, hubBucket } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import { edgeEndpoint, readAtEdge } from './edge.ts';
import { chooseEndpoint, type Tenant } from './endpoints.ts';
import { compareAndSet, lock } from './exclusion.ts';
import { attack } from './hostile.ts';
import { type Action, commit, copy, get, list, put, putInParts, remove } from './objects.ts';
import { Session } from './session.ts';

const meanPauseMs = { light: 700, heavy: 180 };
/** The limit keeps a machine that hangs from collecting ever more requests. */
const maxActionsPerHost = 12;

export const actions = {
  put,
  'multipart upload': putInParts,
  copy,
  get,
  delete: remove,
  list,
  'conditional write': compareAndSet,
  lock,
  'Hub commit': commit,
  'read at the edge': readAtEdge,
  attack,
} satisfies Record<string, Action>;

type Name = keyof typeof actions;

const hubMix: readonly Name[] = ['Hub commit', 'get', 'get', 'attack', 'read at the edge', 'read at the edge'];
const objectMix: readonly Name[] = [
  'put',
  'put',
  'put',
  'multipart upload',
  'copy',
  'get',
  'get',
  'delete',
  'delete',
  'list',
  'conditional write',
  'conditional write',
  'conditional write',
  'lock',
  'lock',
  'attack',
];

/** Resolves after `signal` has aborted and all requests have ended. */
export async function runClients(world: World, random: Random, signal: AbortSignal): Promise<void> {
  const running = new Map<Promise<unknown>, Session>();
  while (!signal.aborted) {
    await sleep(random.integer(2 * meanPauseMs[world.plan.traffic]));
    const { name, session } = chooseAction(world, random);
    const { host, site } = session.endpoint;
    const waiting = [...running.values()].filter(({ endpoint }) => endpoint.host === host).length;
    if (waiting >= maxActionsPerHost || world.history.isIndependent(session.bucket.name, site)) continue;
    const action: Promise<unknown> = actions[name](session, seededRandom(random.integer(2 ** 31)))
      .then((isDone) => world.timeline.count(`request: ${name}`, isDone))
      .catch((error: Error) => world.timeline.report('test', `A client has failed: ${error.stack}`))
      .finally(() => running.delete(action));
    running.set(action, session);
  }
  await Promise.all(running.keys());
}

function chooseAction(world: World, random: Random) {
  const { deployment, tenants, hostile } = world;
  const copies = deployment.plan.buckets.flatMap((bucket) => bucket.sites.map((site) => ({ bucket, site })));
  const { bucket, site } = pick(random, copies);
  const name = pick(random, bucket.name === hubBucket ? hubMix : objectMix);
  const endpoint = chooseEndpoint(deployment.site(site), random);
  if (name === 'attack')
    return {
      name,
      session: new Session(
        world,
        hostile,
        bucket,
        chance(random, 0.2) ? edgeEndpoint(pick(random, world.edge.nodes)) : endpoint,
      ),
    };
  // Clients can compete only if they belong to one tenant.
  const tenant = name === 'lock' || name === 'conditional write' ? (tenants[0] as Tenant) : pick(random, tenants);
  return { name, session: new Session(world, tenant, bucket, endpoint) };
}
