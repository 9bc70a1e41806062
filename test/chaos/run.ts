/**
 * One run of the whole-system test. It is the same for real and for simulated machines.
 *
 * 1. It starts the deployment, and the tenants begin to send requests.
 * 2. It takes the steps of the plan. A fault lasts for a few steps, so faults and commands overlap.
 * 3. It ends all faults, and follows the advice of `status` until the deployment is healthy.
 * 4. It reads everything back, and judges the history.
 */

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random, seededRandom, shuffled } from '../../src/base/random.ts';
import { until } from '../support/until.ts';
import type { Network } from './backends/backend.ts';
import { checkWatermarks, targetHostingSite } from './checks/assurances.ts';
import { audit, checkLogs } from './checks/audit.ts';
import { watchCheckpoints } from './checks/checkpoints.ts';
import { History } from './checks/history.ts';
import { judge } from './checks/judge.ts';
import { sessionAt } from './checks/reader.ts';
import { recover } from './checks/recovery.ts';
import { endExcuses, watchSplits } from './checks/splits.ts';
import { checkSurvival } from './checks/survival.ts';
import { saveCheckpoints } from './clients/checkpoints.ts';
import { commit, put } from './clients/objects.ts';
import { runClients } from './clients/traffic.ts';
import { beginTraining, continueTraining } from './clients/trainer.ts';
import { askSite, Deployment, type Site } from './deployment/deployment.ts';
import { hubBucket } from './deployment/plan.ts';
import { setUp } from './deployment/setup.ts';
import { isRunning, pickIfAny } from './faults/fault.ts';
import { faults } from './faults/faults.ts';
import { pasteAdvice, runCommand } from './operator/operator.ts';
import type { Plan, Step } from './plan.ts';
import { now, type Outcome, Timeline } from './timeline.ts';
import type { Disturbance, World } from './world.ts';

/** Writes the logs to `folder`. The machines still run afterwards. A failure of the test itself is a finding, too. */
export async function run(plan: Plan, network: Network, folder: string, signal?: AbortSignal): Promise<Outcome> {
  const timeline = new Timeline(folder);
  const startedMs = now();
  const stopping = signal === undefined ? [] : [once(signal, 'abort').then(() => signal.throwIfAborted())];
  await Promise.race([runPhases(plan, network, timeline), ...stopping]).catch((error: Error) =>
    timeline.report('test', error.stack ?? String(error)),
  );
  return { findings: timeline.findings, counts: timeline.counts, seconds: (now() - startedMs) / 1000 };
}

async function runPhases(plan: Plan, network: Network, timeline: Timeline): Promise<void> {
  const { buckets } = plan.deployment;
  const deployment = new Deployment(plan.deployment, network);
  await deployment.start();
  const history = new History();
  for (const { name, mode } of buckets) if (mode === 'multi-primary') history.multiPrimary.add(name);
  const accounts = await setUp(deployment);
  const world: World = {
    ...accounts,
    plan,
    deployment,
    timeline,
    history,
    disturbances: new Map(),
    unfinished: [],
    lastFaultMs: 0,
  };
  history.target.hostingSites.add(await targetHostingSite(world, (deployment.sites[0] as Site).name));

  const stopClients = new AbortController();
  const clients = runClients(world, seededRandom(plan.seed), stopClients.signal);
  const saving = saveCheckpoints(world, seededRandom(plan.seed), stopClients.signal);
  const watching = watchCheckpoints(world, seededRandom(plan.seed), stopClients.signal);
  await beginTraining(world, seededRandom(plan.seed));
  const trainer = continueTraining(world, seededRandom(plan.seed), stopClients.signal);
  await writeToEveryBucket(world, seededRandom(plan.seed));
  timeline.say('The deployment is healthy, and the tenants have written to every bucket.');
  for (const step of plan.steps) if (timeline.findings.length === 0) await takeStep(world, step);
  await endDisturbances(world, Infinity);
  timeline.say('All faults have ended.');
  await watchSplits(world);
  stopClients.abort();
  await Promise.all([clients, trainer, saving, watching]);

  if (await recover(world)) {
    timeline.say('No node reports a problem.');
    endExcuses(history.excuses);
    await audit(world, seededRandom(plan.seed));
  }
  await checkLogs(world);
  const { findings, excused } = judge(history);
  for (const { promise, text } of findings) timeline.report(promise, text);
  for (const limit of excused) timeline.count(`excuse: ${limit}`);
  timeline.log('excuses', JSON.stringify(history.excuses));
}

/** Light traffic would need minutes for that. The sizes fit the catalog, a small block, and one that a code splits. */
async function writeToEveryBucket(world: World, random: Random): Promise<void> {
  const { deployment, tenants } = world;
  for (const { name, sites } of deployment.plan.buckets) {
    for (const bytes of name === hubBucket ? [0] : [100, 30_000, 140_000]) {
      const node = pick(random, deployment.site(pick(random, sites)).nodes);
      const session = sessionAt(world, node, name, pick(random, tenants));
      const write = () => (name === hubBucket ? commit(session, random) : put(session, random, bytes));
      await until(`a write to ${name}`, write, { withinMs: 120_000, pollMs: 1_000 });
    }
  }
}

async function takeStep(world: World, { kind, name, variant = '', seed, number }: Step): Promise<void> {
  const random = seededRandom(seed);
  const lastsSteps = 1 + random.integer(8);
  const pauseMs = pick(random, kind === 'fault' ? [0, 2_000, 7_000, 12_000] : [0, 500, 3_000]);
  await endDisturbances(world, number);
  // Like systemd, the machines restart a server that has ended.
  for (const host of world.deployment.hosts.filter(isRunning)) host.boot();
  await watchSplits(world);
  let disturbance: Disturbance | undefined;
  if (kind === 'fault') disturbance = await beginFault(world, name, random, variant);
  if (kind === 'command') disturbance = await runCommand(world, name, random);
  if (kind === 'advice') await pasteAdvice(world, random);
  if (kind === 'assurance') await checkAssurances(world, random);
  if (disturbance !== undefined) world.disturbances.set(disturbance, number + lastsSteps);
  await sleep(pauseMs);
}

async function beginFault(
  world: World,
  name: string,
  random: Random,
  variant: string,
): Promise<Disturbance | undefined> {
  const begun = await faults[name]?.begin(world, random, variant);
  world.timeline.count(`fault: ${name}`, begun !== undefined);
  if (begun === undefined) return undefined;
  const record = (sentence: string) => {
    world.timeline.say(sentence);
    world.lastFaultMs = now();
  };
  record(begun.text);
  const end = async () => {
    if (begun.end !== undefined) record(await begun.end());
  };
  return { isSlowness: faults[name]?.isSlowness ?? false, end };
}

async function endDisturbances({ disturbances }: World, step: number): Promise<void> {
  for (const [disturbance, endStep] of disturbances) {
    if (endStep > step) continue;
    await disturbance.end();
    disturbances.delete(disturbance);
  }
}

async function checkAssurances(world: World, random: Random): Promise<void> {
  const { sites, nodes } = world.deployment;
  const view = await askSite({ nodes: shuffled(random, nodes) });
  if (view !== undefined) await checkWatermarks(world, view.node, view.status);
  const cluster = pickIfAny(
    random,
    sites.filter((site) => site.nodes.length > 1),
  );
  if (cluster !== undefined) await checkSurvival(world, cluster, random);
}
