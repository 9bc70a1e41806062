/** The faults and failovers of the long run, in the order in which they repeat. None kills the spared node. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import type { BucketReplicationStatus } from '../../../src/contracts/admin/replication-status.ts';
import type { Host } from '../backends/backend.ts';
import { insist } from '../checks/reader.ts';
import { isRefusedForUploads } from '../checks/recovery.ts';
import { askSite, hostsOf } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { chooseExpendableDisks } from '../faults/disks.ts';
import { type Fault, untilNoticed } from '../faults/fault.ts';
import { faults } from '../faults/faults.ts';
import { places } from '../faults/places.ts';
import { runLine } from '../operator/run-line.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { sparedNode } from './stock.ts';

/** Begins a fault, calls `meanwhile`, and ends the fault. Returns whether it has happened. */
type Mishap = (world: World, random: Random, meanwhile: () => Promise<void>) => Promise<boolean>;
type Victims = (world: World, random: Random) => Host[] | Promise<Host[]>;

const commandMs = 5 * 60_000;

function note(world: World, sentence: string): void {
  world.timeline.say(sentence);
  world.lastFaultMs = now();
}

function fault(name: string, victims: Victims = () => [], variant = ''): Mishap {
  return async (world, random, meanwhile) => {
    const begun = await (faults[name] as Fault).begin(world, random, variant, await victims(world, random));
    world.timeline.count(`fault: ${name}`, begun !== undefined);
    if (begun === undefined) return false;
    note(world, begun.text);
    try {
      await meanwhile();
    } finally {
      if (begun.end !== undefined) note(world, await begun.end());
    }
    return true;
  };
}

const west = ({ deployment }: World) => hostsOf(deployment.site('west'));
const east = ({ deployment }: World) => hostsOf(deployment.site('east'));
const twoNodes = (world: World) => east(world).filter(({ name }) => name !== sparedNode);
const oneNode: Victims = (world, random) => [pick(random, twoNodes(world))];

/**
 * A move can be refused or cancelled while a link is behind, so the operator repeats it. The tenants leave uploads
 * open, and a move that names one which it would abort gets `--force`.
 */
async function operate(world: World, site: string, line: string): Promise<void> {
  const node = world.deployment.site(site).nodes[0] as Node;
  const isDone = await insist(commandMs, async () => {
    const run = (flags = '') => runLine(world, node, `copyset ${line} ${flags}`, commandMs);
    const first = await run();
    const { code } = isRefusedForUploads(first) ? await run('--force') : first;
    world.timeline.count(`command: ${line.split(' ')[0]}`, code === 0);
    return code === 0 || (await sleep(10_000, undefined));
  });
  if (!isDone) world.timeline.report('commands', `\`copyset ${line}\` keeps failing in ${site}; see commands.log.`);
}

async function replicatedBuckets({ deployment }: World): Promise<readonly BucketReplicationStatus[]> {
  return (await insist(30_000, () => askSite(deployment.site('east'))))?.status.replication ?? [];
}

/** A home that is cut off releases an automatic standby, and the working sets have no excuse for what it then loses. */
function mayBeForced({ links, standby, failsOverAutomatically, writers }: BucketReplicationStatus): boolean {
  return (
    !failsOverAutomatically &&
    writers === undefined &&
    links.every(({ state }) => state === 'in-sync' || state === 'catching-up') &&
    (standby?.state ?? 'ready') === 'ready'
  );
}

const plannedFailover: Mishap = async (world, _, meanwhile) => {
  await operate(world, 'west', 'failover --from east');
  await meanwhile();
  await operate(world, 'east', 'failback');
  return true;
};

/** The old home is only cut off, so it keeps acknowledging writes. */
const forcedFailover: Mishap = async (world, random, meanwhile) => {
  const moved = (await replicatedBuckets(world)).filter(mayBeForced);
  await fault('partition', west, 'from all')(world, random, async () => {
    await untilNoticed(world);
    for (const { bucket } of moved) await operate(world, 'west', `failover ${bucket} --force`);
    await meanwhile();
  });
  await untilNoticed(world);
  await operate(world, 'east', 'failback');
  return moved.length > 0;
};

/** The new disk is as large as the old one. The recovery then does what `status` advises. */
function lostDisk(site: string): Mishap {
  return async (world, random, meanwhile) => {
    const node = pick(random, world.deployment.site(site).nodes);
    const disk = await insist(30_000, async () => (await chooseExpendableDisks(world, node, random))[0]);
    world.timeline.count('fault: replaced disk', disk !== undefined);
    if (disk === undefined) return false;
    await node.host.installDisk(disk, node.host.disks.get(disk) as number);
    note(world, `${node.name} gets an empty disk in place of ${disk}.`);
    await meanwhile();
    return true;
  };
}

export const slowestMishap = 'lost disk in the cluster';

/** These come first, so that a short run reaches them. After an automatic failover, the recovery runs the failback. */
export const siteMishaps: Readonly<Record<string, Mishap>> = {
  'automatic failover from the cluster, which is cut off': fault('lost home', east, 'partition'),
  'writes in both sites during a partition': fault('isolated writers'),
  'automatic failover from the second site, which loses power': fault('lost home', west, 'power loss'),
  'planned failover and failback': plannedFailover,
  'forced failover and failback': forcedFailover,
};

export const mishaps: Readonly<Record<string, Mishap>> = {
  ...siteMishaps,
  'power loss of a node': fault('power loss', oneNode),
  [slowestMishap]: lostDisk('east'),
  'killed member of the fleet': fault('killed members of the fleet'),
  'lost member of etcd': fault('kills during a change of members'),
  'partition of the coordinator': fault('partition', places.coordinator.find, 'from all'),
  'killed node': fault('kill', oneNode),
  'killed member of etcd': fault('killed member of managed etcd'),
  'power loss of two nodes': fault('power loss', twoNodes),
  'lost disk in the second site': lostDisk('west'),
  'paused node': fault('pause', oneNode),
};
