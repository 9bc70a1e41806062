/** Begins the fault of a step, at its place and its moment. */
import type { Random } from '../../../src/base/random.ts';
import type { Step } from '../plan.ts';
import { now } from '../timeline.ts';
import type { Disturbance, World } from '../world.ts';
import { type Fault, isRunning, pickIfAny } from './fault.ts';
import { faults } from './faults.ts';
import { moments } from './moments.ts';
import { places } from './places.ts';

/** Returns undefined if the fault cannot happen now. */
export async function strike(world: World, step: Step, random: Random): Promise<Disturbance | undefined> {
  const { name, variant = '', place, moment } = step;
  const { deployment, timeline } = world;
  const fault = faults[name] as Fault;
  const hosts = place === undefined ? [] : await places[place].find(world, random);
  const running = deployment.nodes.filter(({ host }) => isRunning(host));
  const hit = running.filter(({ host }) => hosts.includes(host));
  const victim = pickIfAny(random, hit.length > 0 ? hit : running);
  // A short job can end before the fault strikes.
  for (let tries = world.plan.drill === undefined ? 1 : 10; moment && victim && tries > 0; tries--) {
    const hasCome = await moments[moment](world, victim, random);
    timeline.count(`moment: ${moment}`, hasCome);
    if (hasCome) break;
  }

  const begun = await fault.begin(world, random, variant, hosts);
  timeline.count(`fault: ${name}`, begun !== undefined);
  if (begun === undefined) return undefined;
  const record = (sentence: string) => {
    timeline.say(sentence);
    world.lastFaultMs = now();
  };
  record(begun.text);
  const end = async () => {
    if (begun.end !== undefined) record(await begun.end());
  };
  return { isSlowness: fault.isSlowness ?? false, hosts, end };
}
