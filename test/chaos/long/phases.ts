/**
 * The phases of the long run. It is too long to repeat lightly, so once the store is filled, neither a finding nor a
 * failure of the test keeps the later steps and checks from running.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { raceAbort } from '../../../src/base/async/abort.ts';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import { audit, checkLogs } from '../checks/audit.ts';
import { ignoreUnavailable } from '../checks/deferred.ts';
import { checkDistance } from '../checks/distance.ts';
import { History } from '../checks/history.ts';
import { judge } from '../checks/judge.ts';
import { insist } from '../checks/reader.ts';
import { recover } from '../checks/recovery.ts';
import { checkRedundancy } from '../checks/redundancy.ts';
import { endExcuses, watchSplits } from '../checks/splits.ts';
import { watchStatus } from '../checks/watch.ts';
import { runClients } from '../clients/traffic.ts';
import { askSite } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import type { Step } from '../plan.ts';
import { backUp } from '../restores/snapshots.ts';
import { restoreElsewhere } from '../restores/whole-site.ts';
import { type Finding, now, timeOf } from '../timeline.ts';
import type { World } from '../world.ts';
import { runLoad } from './load.ts';
import { mishaps, siteMishaps, slowestMishap } from './mishaps.ts';
import { fullMinutes, minutesForSites } from './plan.ts';
import { Recorder } from './samples.ts';
import { auditStock, createStock, maxDiskMiB, type Stock, sparedNode } from './stock.ts';
import { describeTrend, measureNames, measures, trendOf } from './trends.ts';

const minuteMs = 60_000;
const pollMs = 6_000;
const recoveryMs = 15 * minuteMs;
const refillMinutes = 10;

export async function runLongPhases(world: World): Promise<void> {
  const { plan, timeline, history, deployment } = world;
  const random = seededRandom(plan.seed);
  console.log(`The logs and the plots are written to ${timeline.folder}.`);
  process.on('uncaughtException', (error) => timeline.report('test', `The test has thrown ${error.stack}`));
  timeline.say('The deployment is healthy.');
  const stock = await createStock(world, random);
  // Faults would make the first backup read all records again and again.
  await survive(world, 'The first backup', 25, () => backUp(world, deployment.nodes[0] as Node));
  await recoverUnderLoad(world);

  timeline.say('The load begins.');
  const recorder = new Recorder(world, plan.longMinutes ?? fullMinutes);
  const loadBeganMs = now();
  await runUnderLoad(world, stock, recorder, random);
  timeline.say('The load has ended.');
  judgeCourse(world, recorder);
  await survive(world, 'The last plot', 1, () => recorder.draw());

  await survive(world, 'The last recovery', 20, async () => {
    await watchSplits(world);
    if (await recover(world, undefined, { withinMs: recoveryMs, pollMs })) endExcuses(history.excuses);
  });
  const check = async (name: string, work: () => Promise<void>) => {
    await survive(world, name, 40, work);
    timeline.say(`${name} has ended.`);
  };
  await check('The count of the packets', () => checkDistance(world));
  await check('The check of the scheduled backups', () => checkScheduledBackups(world, loadBeganMs));
  await check('The first search of the logs', () => checkLogs(world));
  // The census blocks this process, so no request may be under way.
  await check('The census of the disks', () => checkRedundancy(world, 300));
  await Promise.all([
    check("The audit of the tenants' data", () =>
      audit(world, random).finally(() => reportNew(world, judge(history).findings)),
    ),
    // The first node is busy with the site's jobs, so another one lists the old objects.
    ...deployment.sites.map(({ name, nodes }) =>
      check(`The audit of ${name}`, () => auditStock(stock, nodes[0] as Node, nodes.at(-1))),
    ),
  ]);
  await check('The restore', () => restoreCluster(world, stock));
  await check('The second search of the logs', () => checkLogs(world));
  const { findings, excused } = judge(history);
  reportNew(world, findings);
  for (const limit of excused) timeline.count(`excuse: ${limit}`);
  timeline.log('excuses', JSON.stringify(history.excuses));
}

/** Work that fails or takes too long becomes a finding. */
async function survive({ timeline }: World, name: string, minutes: number, work: () => Promise<unknown>) {
  await raceAbort(work(), AbortSignal.timeout(minutes * minuteMs)).catch((error: Error) =>
    timeline.report('test', `${name} has failed: ${error.stack}`),
  );
}

function reportNew({ timeline }: World, findings: readonly Finding[]): void {
  const known = new Set(timeline.findings.map(({ text }) => text));
  for (const { promise, text } of findings) if (!known.has(text)) timeline.report(promise, text);
}

function recoverUnderLoad(world: World): Promise<void> {
  return survive(world, 'A recovery', 20, () =>
    recover(world, undefined, { withinMs: recoveryMs, pollMs, isBusy: true }),
  );
}

async function runUnderLoad(world: World, stock: Stock, recorder: Recorder, random: Random): Promise<void> {
  const stop = new AbortController();
  const { signal } = stop;
  const keepRunning = async (work: () => Promise<void>) => {
    while (!signal.aborted) {
      await work().catch((error: Error) => world.timeline.report('test', `A loop has failed: ${error.stack}`));
      await sleep(15_000, undefined, { signal }).catch(() => undefined);
    }
  };
  const loops = [
    () => runLoad(world, stock, recorder.timings, signal),
    () => runClients(world, random, signal),
    () => watchStatus(world, random, signal),
    () => sleep(5_000).then(() => recorder.takeSample()),
  ].map(keepRunning);
  await repeatSteps(world, recorder);
  stop.abort();
  await survive(world, 'Stopping the clients', 3, () => Promise.all(loops));
}

/** A short run takes its steps in quicker succession. */
async function repeatSteps(world: World, recorder: Recorder): Promise<void> {
  const { plan, timeline, history } = world;
  const { minutes, faults } = recorder.course;
  const periodMinutes = Math.min(3, minutes / 40);
  const meanwhile = () => sleep(Math.max(5_000, (periodMinutes * minuteMs) / 4));
  const untilMinute = (minute: number) => sleep(Math.max(0, minute - recorder.minute) * minuteMs);
  await meanwhile();
  for (let round = 0; recorder.minute < minutes - periodMinutes; round++) {
    const { name, seed } = plan.steps[round % plan.steps.length] as Step;
    const from = recorder.minute;
    // The slowest step is not repeated if its recovery would last beyond the end of the load.
    if (name === slowestMishap && round >= plan.steps.length && from > minutes - refillMinutes) continue;
    timeline.say(`Minute ${from.toFixed(1)}: ${name}.`);
    await survive(world, `The step "${name}"`, 15, async () =>
      timeline.count(`step: ${name}`, await mishaps[name]?.(world, seededRandom(seed + round), meanwhile)),
    );
    await recoverUnderLoad(world);
    faults.push({ from, to: recorder.minute });
    timeline.say(`The step and its recovery took ${Math.round(60 * (recorder.minute - from))} s.`);
    // Conditional writes and locks can be judged only when none is under way.
    reportNew(world, judge(Object.assign(new History(), history, { registers: [], tenures: [] })).findings);
    // Some calm follows even a slow recovery.
    await untilMinute(Math.max(from + periodMinutes, recorder.minute + periodMinutes / 4));
  }
  await untilMinute(minutes);
}

/** A shorter run is still warming up in its second half, and has no time for all steps. */
function judgeCourse({ timeline, plan, deployment }: World, { course: { samples, minutes } }: Recorder): void {
  const isFull = minutes >= fullMinutes;
  for (const name of measureNames) {
    const trend = trendOf(samples, name, minutes);
    if (trend === undefined) continue;
    const sentence = `${measures[name].title}: ${describeTrend(trend)}.`;
    timeline.say(sentence);
    if (isFull && trend.verdict !== 'steady') timeline.report('trend', sentence);
  }
  if (deployment.hosts.some(({ name, exits }) => name === sparedNode && exits.length > 0))
    timeline.report('trend', `${sparedNode} has restarted, so its measures cannot show a leak.`);
  for (const { name } of plan.steps.filter(
    (step) => isFull || (minutes >= minutesForSites && step.name in siteMishaps),
  ))
    if (!timeline.counts[`step: ${name}`]?.effective) timeline.report('test', `The step "${name}" has never happened.`);
}

/** The test asks for no backup between the first one and the audits. */
async function checkScheduledBackups({ deployment, plan, timeline }: World, sinceMs: number): Promise<void> {
  for (const site of deployment.sites) {
    const lastMs = (await insist(60_000, () => askSite(site)))?.status.backups?.backup.lastGoodMs ?? -Infinity;
    const sentence = `The time of the last good backup of ${site.name} is: ${timeOf(lastMs)}.`;
    timeline.say(sentence);
    if (lastMs < sinceMs && (plan.longMinutes ?? 0) >= minutesForSites) timeline.report('schedule', sentence);
  }
}

async function restoreCluster(world: World, stock: Stock): Promise<void> {
  const site = world.deployment.site('east');
  const snapshot = await insist(recoveryMs, () => backUp(world, site.nodes[0] as Node).catch(ignoreUnavailable));
  if (snapshot === undefined)
    return world.timeline.report('commands', 'The last backup keeps failing; see commands.log.');
  const buckets = world.deployment.plan.buckets
    .filter(({ sites }) => sites.includes(site.name))
    .map(({ name }) => name);
  // The restore must not need the old servers, and their background jobs would take most of the processor.
  for (const host of world.deployment.hosts) await host.kill();
  await restoreElsewhere(world, site, snapshot, buckets, {
    disks: [maxDiskMiB],
    checkMore: (node) => auditStock(stock, node),
  });
}
