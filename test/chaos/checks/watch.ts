/** Tests what `status` says throughout a run, also in the middle of a fault or a command. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.ts';
import { isRunning, pickIfAny } from '../faults/fault.ts';
import type { World } from '../world.ts';
import { checkWatermarks } from './assurances.ts';
import { watchSplits } from './splits.ts';

const meanPauseMs = 3_000;

/** Resolves after `signal` has aborted and the last checks have ended. */
export async function watchStatus(world: World, random: Random, signal: AbortSignal): Promise<void> {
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
  const status = await node?.status();
  if (node !== undefined && status !== undefined) await checkWatermarks(world, node, status);
}
