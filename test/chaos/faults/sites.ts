/** Faults of whole sites, through which the others must go on accepting writes without an operator. */
import { pick, type Random } from '../../../src/base/random.ts';
import { type Host, partition } from '../backends/backend.ts';
import { eventually } from '../checks/deferred.ts';
import { viewOf } from '../checks/excuses.ts';
import { insist, sessionAt } from '../checks/reader.ts';
import { beginWrite, write } from '../clients/objects.ts';
import { conflict } from '../clients/overwrites.ts';
import { OwnBucket } from '../clients/own-bucket.ts';
import { askSite, hostsOf, type Site } from '../deployment/deployment.ts';
import { type DeploymentPlan, hubBucket, publishedBucket } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { type Begun, type Fault, untilNoticed } from './fault.ts';
import { machineFaults } from './machines.ts';

const patienceMs = 60_000;

/** In a random run, another fault may explain why something does not happen. */
function expectThat({ plan, timeline }: World, what: string, hasHappened: boolean): void {
  timeline.count(`fault: ${what}`, hasHappened);
  if (!hasHappened && (plan.drill !== undefined || plan.longMinutes !== undefined))
    timeline.report('status', `The deployment was healthy before the fault, but there was no ${what}.`);
}

/** The audit looks for the objects of the tenants' buckets. In any other bucket, only the answer counts. */
async function acceptsWrite(world: World, site: Site, bucket: string, random: Random): Promise<boolean> {
  const isOfTenants = world.deployment.plan.buckets.some(({ name }) => name === bucket);
  const tryOnce = async () => {
    const node = pick(random, site.nodes);
    if (!isOfTenants) return (await new OwnBucket(world, bucket, node).ask('PUT', 'probe', 'x')).status === 200;
    const session = sessionAt(world, node, bucket, world.tenants[0]);
    return await write(session, beginWrite(session, random, { bytes: 100 }));
  };
  if (world.history.isIndependent(bucket, site.name)) return false;
  return (await insist(patienceMs, async () => (await tryOnce()) || undefined)) === true;
}

/** Returns a bucket of the home whose standby says that it is ready to take over by itself. */
async function findProtected({ deployment }: World, home: Site) {
  for (const standby of deployment.sites.filter((site) => site !== home)) {
    const view = (await askSite(standby))?.status.replication?.find(
      (each) =>
        each.bucket !== hubBucket &&
        each.home === home.name &&
        each.failsOverAutomatically &&
        each.standby?.site === standby.name &&
        each.standby.state === 'ready',
    );
    if (view !== undefined) return { standby, bucket: view.bucket, epoch: view.epoch };
  }
  return undefined;
}

async function loseHome(world: World, random: Random, variant: string, hosts: readonly Host[]) {
  const { deployment, timeline, plan } = world;
  const home = deployment.sites.find((site) => hostsOf(site).some((host) => hosts.includes(host)));
  const found = home && (await insist(patienceMs, () => findProtected(world, home)));
  if (home === undefined || found === undefined) return undefined;
  const { standby, bucket, epoch } = found;
  const begun = await machineFaults[variant]?.begin(world, random, 'from all', hosts);
  if (begun === undefined) return undefined;
  timeline.say(begun.text);
  const lostMs = now();
  world.lastFaultMs = lostMs;
  const hasTakenOver = await insist(patienceMs, async () => {
    const view = viewOf((await askSite(standby))?.status, bucket);
    return (view?.home === standby.name && view.epoch > epoch) || undefined;
  });
  const isWritable = hasTakenOver === true && (await acceptsWrite(world, standby, bucket, random));
  const seconds = Math.round((now() - lostMs) / 1000);
  expectThat(world, 'automatic failover', isWritable);
  if (deployment.plan.isProtectedPair) {
    const hasGroup = async () => (await askSite(standby))?.status.group?.home === standby.name || undefined;
    expectThat(world, "move of the group's home", (await insist(2 * patienceMs, hasGroup)) === true);
  }
  if (plan.drill !== undefined) world.whenHealthy.push(() => checkReturn(world, home, bucket));
  const outcome = isWritable ? `has taken over ${bucket}, and accepted a write` : `had not taken over ${bucket}`;
  return { ...begun, text: `Site ${standby.name} ${outcome} after ${seconds} s.` };
}

function checkReturn(world: World, home: Site, bucket: string): Promise<void> {
  const complain = async () => {
    const view = viewOf((await askSite(home))?.status, bucket);
    const isBack = view?.home === home.name && view.failsOverAutomatically && view.standby?.state === 'ready';
    return isBack ? undefined : `${home.name} says ${JSON.stringify(view)}`;
  };
  return eventually(world, 'return of a protected bucket', complain, 'advice');
}

function multiPrimaryBucket({ buckets }: DeploymentPlan) {
  // Commits to the Hub are conditional, so only the home decides them.
  return buckets.find(({ name, mode }) => mode === 'multi-primary' && name !== hubBucket);
}

/** All sites still reach the arbiter, so a home goes on without its standby. */
async function isolateWriters(world: World, random: Random): Promise<Begun | undefined> {
  const { deployment, tenants, timeline, history } = world;
  const { network, sites } = deployment;
  const bucket = multiPrimaryBucket(deployment.plan);
  if (bucket === undefined || bucket.sites.some((site) => history.isIndependent(bucket.name, site))) return undefined;
  for (const [at, site] of sites.entries())
    for (const other of sites.slice(at + 1)) await partition(network, hostsOf(site), hostsOf(other));
  timeline.say('The network is cut between all sites.');
  world.lastFaultMs = now();
  await untilNoticed(world);
  for (const site of bucket.sites.map((name) => deployment.site(name))) {
    expectThat(world, 'write in an isolated site', await acceptsWrite(world, site, bucket.name, random));
    const session = sessionAt(world, pick(random, site.nodes), bucket.name, tenants[0]);
    timeline.count('request: conflict', await conflict(session, random));
  }
  const end = () => network.heal().then(() => 'All cuts of the network end.');
  return { text: `Clients have written to ${bucket.name} in ${bucket.sites.join(' and ')}.`, end };
}

export const siteFaults: Record<string, Fault> = {
  'lost home': {
    fits: ({ buckets }) => buckets.some(({ name, mode }) => name === publishedBucket && mode === 'automatic failover'),
    places: ['home'],
    variants: ['power loss', 'partition', 'pause'],
    affects: ['replication', 'backup'],
    drillsOn: ['protected pair'],
    begin: loseHome,
  },
  'isolated writers': {
    fits: (plan) => multiPrimaryBucket(plan) !== undefined,
    affects: ['replication', 'backup'],
    drillsOn: ['three writers'],
    begin: isolateWriters,
  },
};
