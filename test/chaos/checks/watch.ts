/** Tests what `status` says throughout a run, also in the middle of a fault or a command. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.ts';
import type { Node } from '../deployment/node.ts';
import { isRunning, pickIfAny } from '../faults/fault.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { checkWatermarks } from './assurances.ts';
import { noticeMs } from './claims.ts';
import { watchSplits } from './splits.ts';

/** Resolves after `signal` has aborted and the last checks have ended. */
export async function watchStatus(world: World, random: Random, signal: AbortSignal): Promise<void> {
  const meanPauseMs = world.plan.longMinutes === undefined ? 3_000 : 6_000;
  const repeat = async (check: () => Promise<void>) => {
    while (!signal.aborted) {
      await check();
      await sleep(meanPauseMs * (0.5 + random.float()), undefined, { signal }).catch(() => undefined);
    }
  };
  await Promise.all([repeat(() => checkSomeNode(world, random)), repeat(() => watchSplits(world))]);
}

async function checkSomeNode(world: World, random: Random): Promise<void> {
  const running = world.deployment.nodes.filter(({ host }) => isRunning(host));
  const node = pickIfAny(random, running);
  if (node !== undefined) await checkNode(world, node);
}

async function checkNode(world: World, node: Node): Promise<void> {
  const status = await node.status();
  if (status !== undefined) await checkWatermarks(world, node, status);
}

/** Asks every node before a fault ends. If it has stopped nodes, the others first get the time to notice that. */
export async function checkAllNodes(world: World): Promise<void> {
  const { deployment, history, lastFaultMs } = world;
  if (deployment.nodes.some(({ host }) => !isRunning(host)))
    await sleep(Math.max(0, Math.max(lastFaultMs, ...history.stoppedMs.values()) + noticeMs + 100 - now()));
  await Promise.all(deployment.nodes.map((node) => checkNode(world, node)));
}
