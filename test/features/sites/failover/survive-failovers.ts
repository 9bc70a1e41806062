/**
 * Cuts off, pauses or kills the home again and again, while clients use all sites, including the one that is cut off.
 * Each round has these steps:
 *
 * 1. The home fails, and the standby must take over by itself.
 * 2. The clients go on working. The old home must acknowledge nothing.
 * 3. The fault ends. The old home must become the standby by itself, and no acknowledged write may be missing.
 *
 * A round can also fail the standby, which the home must release, and take back when it returns.
 *
 * At the end, the history of the clients must be linearizable. They use buckets in all versioning states, with
 * conditions, copies and multipart uploads. The seed chooses the faults and the requests.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { expect } from 'vitest';
import { type Random, seededRandom } from '../../../../src/base/random.ts';
import type { SiteNetwork } from '../../../store/cluster/machines/network.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { RecordedClients, type Verdict } from '../../../store/linearizability/recorded-clients.ts';
import {
  launchDatabase,
  machinesOf,
  type Site,
  type SitePlan,
  startSite,
  watchingLogs,
} from '../../../support/machine-sites.ts';
import { trace } from '../../../support/seeds.ts';
import { Group } from './group.ts';

/** The faults after which the standby must take over. In all of them the home also loses the arbiter. */
export const homeFaults = [
  'packets dropped',
  'routes removed',
  'answers dropped',
  'paused',
  'paused, then cut off',
] as const;
/** The faults that end the processes of a site. After a kill, its machines refuse connections. */
const crashes = ['killed', 'power cut'] as const;
type HomeFault = (typeof homeFaults | typeof crashes)[number];

/** The faults after which the home must go on alone. */
const standbyFaults = ['standby killed', 'standby loses power', 'standby cut off'] as const;
type StandbyFault = (typeof standbyFaults)[number];

/** The ways in which either site can be lost. */
export const siteLosses = [...crashes, 'packets dropped', ...standbyFaults] as const;

/** The faults that must not cause a failover. */
export const harmlessFaults = ['only the link is cut', 'only the arbiter is down'] as const;

export type Plan = {
  readonly seed: number;
  readonly arbiter: keyof typeof launchDatabase;
  /** The first site begins as the home, and the second as the standby. */
  readonly sites: readonly SitePlan[];
  readonly faults: readonly (HomeFault | StandbyFault | (typeof harmlessFaults)[number])[];
  readonly reads?: 'latest' | 'local';
};

type Run = {
  readonly group: Group;
  readonly clients: RecordedClients;
  readonly random: Random;
  failed: readonly Site[];
};

/** A fault that must not cause a failover lasts this long, which is twice the time that a standby waits. */
const harmlessFaultMs = 12_000;
/** The number of writes that the recorded clients make in each step of a round. */
const writesPerStep = 15;

/** Returns the verdict of the linearizability checker. Rejects if another guarantee was broken. */
export async function surviveFailovers(network: SiteNetwork, plan: Plan): Promise<Verdict> {
  const arbiter = await network.add('arbiter');
  const url = launchDatabase[plan.arbiter](arbiter);
  const sites = await Promise.all(plan.sites.map((site) => startSite(network, { ...site, arbiter: url })));
  using group = new Group(network, arbiter, sites);
  return await watchingLogs(sites, plan, async () => {
    trace('the sites form a group');
    await group.start(plan.reads ?? 'latest');
    return await runRounds(group, plan);
  });
}

async function runRounds(group: Group, plan: Plan): Promise<Verdict> {
  const random = seededRandom(plan.seed);
  const nodes = group.sites.flatMap((site) => site.nodes.map(({ client }) => ({ site, client })));
  // A request to a failed site blocks its client for seconds, so such a site gets a smaller share of the requests.
  const ready = async () => nodes.flatMap(({ site }, at) => Array<number>(run.failed.includes(site) ? 1 : 8).fill(at));
  const servers = { clients: nodes.map(({ client }) => client), ready, logs: () => '' };
  const clients = new RecordedClients(servers, seededRandom(random.integer(2 ** 32)), { clients: 6, maxPauseMs: 100 });
  const run: Run = { group, clients, random, failed: [] };
  await using stopping = new AsyncDisposableStack();
  stopping.defer(() => clients.stop());
  trace('the clients start');
  await clients.start();
  const outagesMs: number[] = [];
  for (const [round, fault] of plan.faults.entries()) {
    await clients.progress(writesPerStep, patiently.timeout);
    trace(`round ${round + 1}, with the home in ${group.home.name}: ${fault}`);
    if (fault === 'only the link is cut') await cutLink(run);
    else if (fault === 'only the arbiter is down') await stopArbiter(group);
    else outagesMs.push(await (isOfStandby(fault) ? failStandby(run, fault) : failHome(run, fault)));
    trace('the fault has ended');
    await group.untilProtected();
    trace('the standby is ready');
    await group.untilWritable(group.sites);
    await group.expectAllProbesIn(group.home);
  }
  trace('the clients finish');
  await clients.stop();
  await clients.verify(patiently.timeout);
  const [probes] = await Promise.all(group.sites.map((site) => group.expectAllProbesIn(site)));
  const { requests, acknowledged } = clients;
  console.log(`Seed ${plan.seed}: ${JSON.stringify({ requests, acknowledged, probes, outagesMs })}`);
  return await clients.end();
}

/** Returns the time until all buckets accepted writes again. */
async function failHome(run: Run, fault: HomeFault): Promise<number> {
  const { group, clients, random } = run;
  const { network, home, standby } = group;
  const isPaused = fault.startsWith('paused');
  // A third site may be on either side of a partition.
  const failed = [home, ...group.others.filter(() => !isPaused && random.integer(2) === 0)];
  const survivors = group.sites.filter((site) => !failed.includes(site));
  const [inside, outside] = [machinesOf(...failed), [group.arbiter, ...machinesOf(...survivors)]];
  const signal = (name: NodeJS.Signals) => {
    for (const machine of inside) machine.signal(name);
  };
  if (isPaused) signal('SIGSTOP');
  else if (fault === 'routes removed') await network.removeRoutes(inside, outside);
  else if (fault === 'answers dropped') await network.dropPackets(outside, inside);
  else if (fault !== 'killed') await network.cut(inside, outside);
  const hasCrashed = fault === 'killed' || fault === 'power cut';
  if (hasCrashed) await kill(failed);
  const failedMs = performance.now();
  run.failed = failed;

  await group.untilWritable([standby]);
  const outageMs = Math.round(performance.now() - failedMs);
  trace(`${standby.name} has taken over from ${failed.map(({ name }) => name).join(' and ')} after ${outageMs} ms`);
  group.home = standby;
  group.standby = home;
  await group.untilWritable(survivors);
  if (fault === 'paused, then cut off') {
    await network.cut(inside, outside);
    signal('SIGCONT');
  }
  await clients.progress(writesPerStep, patiently.timeout);
  await group.expectAllProbesIn(standby);
  // This is stricter than needed, because it includes the writes that began before the new home's first one.
  expect(group.acknowledgedBy(failed, failedMs), 'writes that the old home has acknowledged').toEqual([]);

  // A home that wakes up finds writes that began after the failover. If it acknowledges one without forwarding it, the
  // new home lacks that write at the end of the round.
  if (fault === 'paused') signal('SIGCONT');
  await network.heal();
  if (hasCrashed) await restart(failed);
  run.failed = [];
  return outageMs;
}

function isOfStandby(fault: string): fault is StandbyFault {
  return standbyFaults.some((each) => each === fault);
}

/** Returns the time until all buckets accepted writes again. */
async function failStandby(run: Run, fault: StandbyFault): Promise<number> {
  const { group, clients } = run;
  const { network, home, standby } = group;
  const outside = [group.arbiter, ...machinesOf(home, ...group.others)];
  if (fault !== 'standby killed') await network.cut(machinesOf(standby), outside);
  if (fault !== 'standby cut off') await kill([standby]);
  const failedMs = performance.now();
  run.failed = [standby];

  await group.untilWritable([home]);
  const outageMs = Math.round(performance.now() - failedMs);
  await clients.progress(writesPerStep, patiently.timeout);
  expect(group.acknowledgedBy([standby], failedMs), 'writes that the lost standby has acknowledged').toEqual([]);

  await network.heal();
  if (fault !== 'standby cut off') await restart([standby]);
  run.failed = [];
  return outageMs;
}

async function kill(sites: readonly Site[]): Promise<void> {
  await Promise.all(machinesOf(...sites).map((machine) => machine.killPrograms()));
}

async function restart(sites: readonly Site[]): Promise<void> {
  await Promise.all(sites.flatMap(({ nodes }) => nodes).map((node) => node.start()));
}

/** Both sites still reach the arbiter, so the home must go on without its standby, which must not take over. */
async function cutLink({ group, clients }: Run): Promise<void> {
  await group.network.cut(machinesOf(group.home), machinesOf(group.standby));
  const cutMs = performance.now();
  await group.untilWritable([group.home]);
  await Promise.all([wait(harmlessFaultMs), clients.progress(writesPerStep, patiently.timeout)]);
  expect(group.acknowledgedBy([group.standby], cutMs), 'writes that the standby has acknowledged').toEqual([]);
  await group.network.heal();
}

async function stopArbiter(group: Group): Promise<void> {
  group.arbiter.signal('SIGSTOP');
  for (const endMs = performance.now() + harmlessFaultMs; performance.now() < endMs;)
    await group.untilWritable(group.sites);
  group.arbiter.signal('SIGCONT');
}
