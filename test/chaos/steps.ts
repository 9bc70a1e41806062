/** Takes the steps of a plan. In a random run they overlap, and in a drill each has a healthy deployment to itself. */

import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random, seededRandom, shuffled } from '../../src/base/random.ts';
import { runDeferredChecks } from './checks/deferred.ts';
import { adviseDuringOutage, recover } from './checks/recovery.ts';
import { checkRedundancy } from './checks/redundancy.ts';
import { checkSurvival } from './checks/survival.ts';
import { checkAllNodes } from './checks/watch.ts';
import { startBurst } from './clients/bursts.ts';
import { isRunning } from './faults/fault.ts';
import { faults } from './faults/faults.ts';
import { untilJobsHaveRun } from './faults/jobs.ts';
import { strike } from './faults/strike.ts';
import { pasteAdvice } from './operator/advice.ts';
import { runCarelessly } from './operator/operator.ts';
import { runCase } from './operator/run-case.ts';
import { describeStep, type Step } from './plan.ts';
import type { Counts } from './timeline.ts';
import { type Disturbance, endDisturbances, type World } from './world.ts';

/** Stops at the first finding. No fault is left afterwards. */
export async function takeSteps(world: World): Promise<void> {
  const { plan, timeline } = world;
  for (const step of plan.steps) {
    if (timeline.findings.length > 0) break;
    await (plan.drill === undefined ? takeRandomStep : takeDrillStep)(world, step, seededRandom(step.seed));
  }
  await endDisturbances(world);
  if (plan.drill === undefined || timeline.findings.length > 0) return;
  // A fault may stop a job in some of its places. If it always does, the drill has not tested that job.
  for (const [event, { effective }] of Object.entries(timeline.counts))
    if (/^(job|moment): /.test(event) && effective === 0) timeline.report('test', `No step has met the ${event}.`);
}

async function takeRandomStep(world: World, step: Step, random: Random): Promise<void> {
  const lastsSteps = 1 + random.integer(8);
  const pauseMs = pick(random, step.kind === 'fault' ? [0, 2_000, 7_000, 12_000] : [0, 500, 3_000]);
  await endDisturbances(world, step.number);
  // Like systemd, the machines restart a server that has ended.
  for (const host of world.deployment.hosts.filter(isRunning)) host.boot();
  const disturbance = await begin(world, step, random);
  if (disturbance !== undefined) world.disturbances.set(disturbance, step.number + lastsSteps);
  await sleep(pauseMs);
}

async function takeDrillStep(world: World, step: Step, random: Random): Promise<void> {
  const { timeline } = world;
  const before = { ...timeline.counts };
  timeline.say(`Step ${step.number} begins: ${describeStep(step)}.`);
  const disturbance = await begin(world, step, random);
  if (disturbance !== undefined) {
    world.disturbances.set(disturbance, step.number);
    if (step.kind === 'fault') await keepFault(world, step, disturbance, random);
    await endDisturbances(world);
  }
  if (timeline.findings.length > 0) return;
  const isEffective = hasTakenEffect(step, before, timeline.counts);
  timeline.count('step of a drill', isEffective);
  if (!isEffective) return timeline.report('test', `Step ${step.number} has had no effect: ${describeStep(step)}.`);
  if (!(await recover(world, step))) return;
  if (step.kind === 'fault') await checkRedundancy(world, 30);
  await runDeferredChecks(world);
}

/** A fault that has several stages counts each of them under a name of its own, and all of them must take effect. */
function hasTakenEffect({ kind, name }: Step, before: Counts, after: Counts): boolean {
  const hasGrown = (event: string, field: 'tried' | 'effective') =>
    (after[event]?.[field] ?? 0) > (before[event]?.[field] ?? 0);
  const tried = Object.keys(after).filter((event) => hasGrown(event, 'tried'));
  if (kind === 'assurance') return tried.some((event) => event.includes(' without '));
  const stages = tried.filter((event) => event.startsWith('fault: '));
  return [`${kind}: ${name}`, ...stages].every((event) => hasGrown(event, 'effective'));
}

async function begin(world: World, step: Step, random: Random): Promise<Disturbance | undefined> {
  if (step.kind === 'fault') return await strike(world, step, random);
  if (step.kind === 'command' && step.variant === undefined) return await runCarelessly(world, step.name, random);
  if (step.kind === 'command') await runCase(world, step, random);
  else await (step.kind === 'advice' ? pasteAdvice : checkSomeCluster)(world, random);
  return undefined;
}

/** Lets the fault of a drill last for as long as its step says. */
async function keepFault(world: World, step: Step, { hosts = [] }: Disturbance, random: Random): Promise<void> {
  if (step.course === 'brief') return await sleep(pick(random, [1_000, 6_000]));
  const running = () => world.deployment.nodes.filter(({ host }) => isRunning(host));
  const change = () => Promise.race([Promise.all(startBurst(world, running(), random)), sleep(3_000)]);
  await change();
  await untilJobsHaveRun(world, faults[step.name]?.affects ?? []);
  await checkAllNodes(world);
  if (step.course === 'advised')
    await adviseDuringOutage(
      world,
      shuffled(
        random,
        running().filter(({ host }) => !hosts.includes(host)),
      ),
    );
  await change();
  if (step.course === 'with a second failure') await checkSomeCluster(world, random);
}

async function checkSomeCluster(world: World, random: Random): Promise<void> {
  const cluster = shuffled(random, world.deployment.sites).find(({ nodes }) => nodes.length > 1);
  if (cluster !== undefined) await checkSurvival(world, cluster, random);
}
