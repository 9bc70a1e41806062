/**
 * One run of the whole-system test. It is the same for real and for simulated machines.
 *
 * 1. It starts the deployment, and the tenants begin to send requests.
 * 2. It takes the steps of the plan. Meanwhile, checks test what `status` says.
 * 3. It ends all faults, and follows the advice of `status` until the deployment is healthy.
 * 4. It reads everything back, and judges the history.
 */

import { once } from 'node:events';
import { pick, type Random, seededRandom } from '../../src/base/random.ts';
import { until } from '../support/until.ts';
import { ageStore, auditOldObjects } from './aged/aged-store.ts';
import type { Network } from './backends/backend.ts';
import { audit, checkLogs } from './checks/audit.ts';
import { watchCheckpoints } from './checks/checkpoints.ts';
import { runDeferredChecks } from './checks/deferred.ts';
import { checkDistance } from './checks/distance.ts';
import { History } from './checks/history.ts';
import { judge } from './checks/judge.ts';
import { sessionAt } from './checks/reader.ts';
import { recover } from './checks/recovery.ts';
import { checkRedundancy } from './checks/redundancy.ts';
import { endExcuses, watchSplits } from './checks/splits.ts';
import { watchStatus } from './checks/watch.ts';
import { saveCheckpoints } from './clients/checkpoints.ts';
import { commit } from './clients/hub.ts';
import { put } from './clients/objects.ts';
import { runClients } from './clients/traffic.ts';
import { beginTraining, continueTraining } from './clients/trainer.ts';
import { Deployment } from './deployment/deployment.ts';
import { hubBucket } from './deployment/plan.ts';
import { setUp } from './deployment/setup.ts';
import { untilJobsHaveRun } from './faults/jobs.ts';
import type { Plan } from './plan.ts';
import { takeSteps } from './steps.ts';
import { skipPauseOfCollection } from './time/calendar.ts';
import { now, type Outcome, Timeline } from './timeline.ts';
import type { World } from './world.ts';

type RunOptions = { readonly signal?: AbortSignal; readonly phases?: (world: World) => Promise<void> };

/** Writes the logs to `folder`. The machines still run afterwards. A failure of the test itself is a finding, too. */
export async function run(plan: Plan, network: Network, folder: string, options: RunOptions = {}): Promise<Outcome> {
  const { signal, phases = runPhases } = options;
  const timeline = new Timeline(folder, { keepsGoing: plan.longMinutes !== undefined });
  const startedMs = now();
  const stopping = signal === undefined ? [] : [once(signal, 'abort').then(() => signal.throwIfAborted())];
  await Promise.race([createWorld(plan, network, timeline).then(phases), ...stopping]).catch((error: Error) =>
    timeline.report('test', error.stack ?? String(error)),
  );
  return { findings: timeline.findings, counts: timeline.counts, seconds: (now() - startedMs) / 1000 };
}

async function createWorld(plan: Plan, network: Network, timeline: Timeline): Promise<World> {
  const { buckets } = plan.deployment;
  const deployment = new Deployment(plan.deployment, network);
  await deployment.start();
  const history = new History();
  for (const { name, mode } of buckets) if (mode === 'multi-primary') history.multiPrimary.add(name);
  const accounts = await setUp(deployment);
  return {
    ...accounts,
    plan,
    deployment,
    timeline,
    history,
    disturbances: new Map(),
    unfinished: [],
    whenHealthy: [],
    lastFaultMs: 0,
  };
}

async function runPhases(world: World): Promise<void> {
  const { plan, timeline, history } = world;
  const { agedObjects, sites } = plan.deployment;
  const [code] = Object.values(sites[0]?.codes ?? {});
  const past =
    agedObjects === undefined
      ? undefined
      : await ageStore(world, { name: 'aged', count: agedObjects, code }, seededRandom(plan.seed));

  const stopClients = new AbortController();
  const clients = runClients(world, seededRandom(plan.seed), stopClients.signal);
  const saving = saveCheckpoints(world, seededRandom(plan.seed), stopClients.signal);
  const watching = watchCheckpoints(world, seededRandom(plan.seed), stopClients.signal);
  await beginTraining(world, seededRandom(plan.seed));
  const trainer = continueTraining(world, seededRandom(plan.seed), stopClients.signal);
  await writeToEveryBucket(world, seededRandom(plan.seed));
  timeline.say('The deployment is healthy, and the tenants have written to every bucket.');
  const checking = watchStatus(world, seededRandom(plan.seed), stopClients.signal);
  await takeSteps(world);
  timeline.say('All faults have ended.');
  await watchSplits(world);
  stopClients.abort();
  await Promise.all([clients, trainer, saving, watching, checking]);

  if (timeline.findings.length === 0 && (await recover(world))) {
    timeline.say('No node reports a problem.');
    endExcuses(history.excuses);
    if (!plan.deployment.hasDefaultPeriods) await checkJobs(world);
    await checkRedundancy(world);
    await runDeferredChecks(world);
    if (past !== undefined) await auditOldObjects(past);
    await audit(world, seededRandom(plan.seed + history.objects.length));
  }
  await checkLogs(world);
  await checkDistance(world);
  const { findings, excused } = judge(history);
  for (const { promise, text } of findings) timeline.report(promise, text);
  for (const limit of excused) timeline.count(`excuse: ${limit}`);
  timeline.log('excuses', JSON.stringify(history.excuses));
}

/**
 * Light traffic would take minutes to reach every bucket. The sizes fit the catalog, a small block, and one that a code
 * splits.
 */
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

/** The jobs must work again. They come before the audit, which thus finds what a collection has wrongly deleted. */
async function checkJobs(world: World): Promise<void> {
  const findMissing = async () => new Set(await untilJobsHaveRun(world, ['collection']));
  let missing = await findMissing();
  if (missing.size > 0 && (await skipPauseOfCollection(world)) && (await recover(world)))
    missing = missing.intersection(await findMissing());
  for (const job of missing) world.timeline.report('status', `No node reports a problem, but there is no ${job}.`);
}
