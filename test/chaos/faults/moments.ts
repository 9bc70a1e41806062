/**
 * The awkward moments at which a fault can strike. With light traffic a server is idle nearly all the time, so a fault
 * at a random moment would interrupt nothing. Each function starts some work, and resolves in the middle of it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import { startBurst } from '../clients/bursts.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { isRunning } from './fault.ts';
import { untilCollected } from './jobs.ts';

/** `victim` is a running node that the fault will hit, if it hits any. The result says whether the moment has come. */
type Approach = (world: World, victim: Node, random: Random) => Promise<boolean>;

/** A server checks every five seconds whether its `collect-period` of eight seconds has passed. */
const collectionCycleMs = 10_000;

/** Most requests go to the victim. The others reach it through other nodes and sites. */
function burstAround(world: World, victim: Node, random: Random): Promise<boolean>[] {
  return [...startBurst(world, [victim], random), ...startBurst(world, world.deployment.nodes, random)];
}

/** Resolves with true as soon as `count` requests have succeeded, and with false if fewer do. */
function untilSucceeded(requests: readonly Promise<boolean>[], count: number): Promise<boolean> {
  const { promise, resolve, reject } = Promise.withResolvers<boolean>();
  let succeeded = 0;
  const counting = requests.map(async (request) => {
    if ((await request) && ++succeeded === count) resolve(true);
  });
  Promise.all(counting).then(() => resolve(false), reject);
  return promise;
}

/** Starts a job, and waits for a part of its usual duration, which is longer in a cluster. */
function duringJob(start: (node: Node, call: { signal: AbortSignal }) => AsyncIterable<unknown>): Approach {
  return ({ deployment }, victim, random) => {
    const delayMs = random.float() * 60 * deployment.site(victim.site).nodes.length;
    const job = Array.fromAsync(start(victim, { signal: AbortSignal.timeout(30_000) }));
    return Promise.race([sleep(delayMs, true), job.catch(() => undefined).then(() => false)]);
  };
}

export const moments = {
  // Some changes have just been acknowledged, and the others are half done.
  requests: (world, victim, random) => untilSucceeded(burstAround(world, victim, random), 1 + random.integer(12)),
  backup: duringJob(({ admin }, call) => admin.createBackup({}, call)),
  scrub: duringJob(({ admin }, call) => admin.scrub({ deep: true }, call)),
  // Nothing announces a pass, so this moment is predicted from the previous one.
  collection: async (world, victim, random) => {
    const tookMs = await untilCollected(world, world.deployment.site(victim.site));
    if (tookMs === undefined) return false;
    await sleep(Math.max(0, collectionCycleMs - tookMs * random.float()));
    return true;
  },
  // The node replays its journals, and then fetches what it has missed.
  restart: async (world, victim, random) => {
    const { host } = victim;
    await untilSucceeded(burstAround(world, victim, random), 3);
    await host.kill();
    const others = world.deployment.nodes.filter((node) => isRunning(node.host));
    await Promise.race([Promise.all(startBurst(world, others, random)), sleep(5_000)]);
    host.boot();
    world.lastFaultMs = now();
    world.timeline.say(`${host.name} was killed, and is starting again.`);
    await sleep(500 + random.integer(pick(random, [1_500, 6_000])));
    return true;
  },
} satisfies Record<string, Approach>;

export type Moment = keyof typeof moments;
