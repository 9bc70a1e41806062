/** Runs a case of a command, judges how it has ended, and tidies up. */

import { type Random, shuffled } from '../../../src/base/random.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { recover } from '../checks/recovery.ts';
import type { Node } from '../deployment/node.ts';
import { isRunning, untilNoticed } from '../faults/fault.ts';
import type { Step } from '../plan.ts';
import { endDisturbances, type World } from '../world.ts';
import { operatorCommands, sitesFor } from './commands.ts';
import { type CaseContext, Desk, required, WrongEffect } from './desk.ts';

/** A drill waits for jobs that run once a minute. Under faults, that would mostly be in vain. */
const patienceMs = { healthy: 150_000, disturbed: 20_000 };

export async function runCase(world: World, step: Step, random: Random): Promise<void> {
  const { deployment, timeline, disturbances, plan } = world;
  const { name, variant, manner = 'once' } = step;
  const { run, topic } = required(
    operatorCommands[name]?.find((each) => each.variant === variant),
    'an entry in a topic',
  );
  const isDrill = plan.drill !== undefined;
  if (!isDrill && topic.needsHealth && !(await restoreHealth(world))) return;
  const sites = sitesFor(topic, deployment.plan);
  const node = await findReady(shuffled(random, deployment.nodes).filter(({ site }) => sites.includes(site)));
  if (node === undefined) return timeline.count(`command: ${name}`, false);

  const attempt = async (what: string, work: () => unknown) => {
    try {
      await work();
      return true;
    } catch (error) {
      const text = `${what} "${name}, ${variant}, ${manner}" has failed. ${(error as Error).message}`;
      timeline.log('commands', `${(error as Error).stack}`);
      if (isDrill || error instanceof WrongEffect) timeline.report('commands', text);
      else timeline.say(text.slice(0, 300));
      return false;
    }
  };
  const context: CaseContext = {
    world,
    random,
    manner,
    cleanups: [],
    patienceMs: patienceMs[disturbances.size === 0 ? 'healthy' : 'disturbed'],
  };
  const desk = new Desk(context, node);
  const before = isDrill ? await desk.status() : undefined;
  timeline.count(`command: ${name}`, await attempt('The case', () => run(desk)));
  for (let cleanup = context.cleanups.pop(); cleanup !== undefined; cleanup = context.cleanups.pop())
    await attempt('Tidying up after', cleanup);
  if (before === undefined || timeline.findings.length > 0) return;
  await attempt('The case', () => desk.untilStatus('the former redundancy', (after) => survivesAsMuch(before, after)));
}

async function findReady(nodes: readonly Node[]): Promise<Node | undefined> {
  for (const node of nodes) if (isRunning(node.host) && (await node.isReady())) return node;
  return undefined;
}

async function restoreHealth(world: World): Promise<boolean> {
  await endDisturbances(world);
  await untilNoticed(world);
  return await recover(world);
}

/** A case leaves the deployment with the disks and nodes that it had, so no command may have cost it any redundancy. */
function survivesAsMuch(before: StoreStatus, after: StoreStatus): boolean {
  const marginsOf = ({ survives, catalog, classes }: StoreStatus) => [
    survives?.nodesForReads ?? 0,
    survives?.nodesForWrites ?? 0,
    Math.min(catalog.survivesVolumes ?? Infinity, ...classes.map((each) => each.survives.volumes)),
  ];
  return marginsOf(after).every((margin, at) => margin >= (marginsOf(before)[at] ?? 0));
}
