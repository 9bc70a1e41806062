/**
 * One run of the whole-system test. It is a program of its own, because it moves into a network namespace for good.
 *
 * 1. It starts the deployment, and the tenants begin to send requests.
 * 2. It takes the steps of the plan. A fault lasts for a few steps, so faults and commands overlap.
 * 3. It ends all faults, and follows the advice of `status` until the deployment is healthy.
 * 4. It reads everything back, judges the history, and writes outcome.json.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random, seededRandom, shuffled } from '../../src/base/random.ts';
import { Network } from '../store/cluster/machines/network.ts';
import { until } from '../support/until.ts';
import { checkWatermarks, targetHostingSite } from './checks/assurances.ts';
import { audit, checkLogs } from './checks/audit.ts';
import { watchCheckpoints } from './checks/checkpoints.ts';
import { History } from './checks/history.ts';
import { judge } from './checks/judge.ts';
import { objectsOf } from './checks/reader.ts';
import { recover } from './checks/recovery.ts';
import { endExcuses, watchSplits } from './checks/splits.ts';
import { checkSurvival } from './checks/survival.ts';
import { saveCheckpoints } from './clients/checkpoints.ts';
import { runClients } from './clients/traffic.ts';
import { beginTraining, continueTraining } from './clients/trainer.ts';
import { askSite, Deployment, type Site } from './deployment/deployment.ts';
import { setUp } from './deployment/setup.ts';
import { isRunning, pickIfAny } from './faults/fault.ts';
import { faults } from './faults/faults.ts';
import { pasteAdvice, runCommand } from './operator/operator.ts';
import type { Plan, Step } from './plan.ts';
import { now, type Outcome, Timeline } from './timeline.ts';
import type { Disturbance, World } from './world.ts';

async function run(plan: Plan, network: Network, timeline: Timeline): Promise<void> {
  const { buckets } = plan.deployment;
  const deployment = new Deployment(plan.deployment, network, timeline.folder);
  await deployment.start();
  const history = new History();
  for (const { name, mode } of buckets) if (mode === 'multi-primary') history.multiPrimary.add(name);
  const accounts = await setUp(deployment);
  const world: World = {
    ...accounts,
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
  const isInUse = () => buckets.every(({ name }) => objectsOf(world, name).length > 0);
  await until('a write to every bucket', isInUse, { withinMs: 120_000 });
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

async function takeStep(world: World, { kind, name, seed, number }: Step): Promise<void> {
  const random = seededRandom(seed);
  const lastsSteps = 1 + random.integer(8);
  const pauseMs = pick(random, kind === 'fault' ? [0, 2_000, 7_000, 12_000] : [0, 500, 3_000]);
  await endDisturbances(world, number);
  // Like systemd, the machines restart a server that has ended.
  for (const host of world.deployment.hosts.filter(isRunning)) host.boot();
  await watchSplits(world);
  let disturbance: Disturbance | undefined;
  if (kind === 'fault') disturbance = await beginFault(world, name, random);
  if (kind === 'command') disturbance = await runCommand(world, name, random);
  if (kind === 'advice') await pasteAdvice(world, random);
  if (kind === 'assurance') await checkAssurances(world, random);
  if (disturbance !== undefined) world.disturbances.set(disturbance, number + lastsSteps);
  await sleep(pauseMs);
}

async function beginFault(world: World, name: string, random: Random): Promise<Disturbance | undefined> {
  const begun = await faults[name]?.begin(world, random);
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

/** Rejects on Ctrl-C, and when launch.ts gives up the run. */
function untilStopped(): Promise<never> {
  return new Promise((_, reject) => {
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
      process.on(signal, () => reject(new Error(`the run got ${signal}`)));
  });
}

const [folder = ''] = process.argv.slice(2);
const plan = JSON.parse(await readFile(join(folder, 'plan.json'), 'utf8')) as Plan;
const timeline = new Timeline(folder);
{
  await using network = await Network.create();
  await Promise.race([run(plan, network, timeline), untilStopped()]).catch((error: Error) =>
    timeline.report('test', error.stack ?? String(error)),
  );
  const outcome: Outcome = { findings: timeline.findings, counts: timeline.counts, seconds: process.uptime() };
  await writeFile(join(folder, 'outcome.json'), JSON.stringify(outcome));
}
// Connections to machines that no longer exist would keep the process alive.
process.exit();
