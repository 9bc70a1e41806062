/** Weeks pass, either on a whole deployment, or while some machines are away or have wrong clocks. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import { dayMs } from '../../../src/base/units.ts';
import { type Host, partition } from '../backends/backend.ts';
import { attempt } from '../checks/deferred.ts';
import { hostsOf, type Site } from '../deployment/deployment.ts';
import { noon } from '../time/calendar.ts';
import { Weeks } from '../time/weeks.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning, namesOf } from './fault.ts';

/** A fault that begins on day 0, and lasts until the last leap. */
type Trouble = { readonly hosts: readonly Host[]; readonly text: string; end(): unknown };
type Troubles = Record<string, (world: World, weeks: Weeks, random: Random) => Promise<Trouble | undefined>>;

function weeksWith(troubles: Troubles): Fault {
  return {
    needsVirtualTime: 'It takes weeks.',
    variants: Object.keys(troubles),
    begin: async (world, random, variant) => {
      const weeks = await Weeks.begin(world, random);
      if (weeks === undefined) return undefined;
      const trouble = await troubles[variant]?.(world, weeks, random);
      if (trouble !== undefined) world.timeline.say(trouble.text);
      const text = `${await weeks.pass(trouble?.hosts ?? [])} days have passed.`;
      if (trouble === undefined) return { text };
      const end = async () => {
        await trouble.end();
        return `The long fault on ${namesOf(trouble.hosts)} ends.`;
      };
      return { text, end };
    },
  };
}

async function switchOff(candidates: readonly Host[]): Promise<Trouble> {
  const hosts = candidates.filter(isRunning);
  await Promise.all(hosts.map((host) => host.cutPower()));
  const end = () => {
    for (const host of hosts) host.boot();
  };
  return { hosts, text: `The power fails on ${namesOf(hosts)}.`, end };
}

async function cutOff({ deployment: { network, hosts: all } }: World, hosts: readonly Host[]): Promise<Trouble> {
  const others = all.filter((host) => !hosts.includes(host));
  await partition(network, hosts, others);
  return { hosts, text: `The network is cut around ${namesOf(hosts)}.`, end: () => network.heal() };
}

/** Lifecycle rules ignore a clock that jumps while the server runs, so the machines reboot. */
async function setClocks({ nodes }: Pick<Site, 'nodes'>, days: number): Promise<Trouble> {
  const hosts = nodes.map(({ host }) => host).filter((host) => isRunning(host) && host.clockAheadMs === 0);
  for (const host of hosts) await host.kill();
  for (const host of hosts) host.setClock(days * dayMs);
  for (const host of hosts) host.boot();
  await sleep(10_000);
  const end = () => {
    for (const host of hosts) host.setClock(0);
  };
  return { hosts, text: `After a reboot, the clock of ${namesOf(hosts)} is wrong by ${days} days.`, end };
}

/** The site cannot tell a long stop from a wrong clock. So nothing may expire before the date is confirmed. */
async function stopHome(world: World, { home, cohort }: Weeks): Promise<Trouble> {
  const trouble = await switchOff(hostsOf(home));
  const end = async () => {
    trouble.end();
    if (world.plan.drill === undefined) return;
    await sleep(25_000);
    await attempt(world, async () => cohort?.checkNothingIsEarly(noon));
  };
  return { ...trouble, end };
}

function chooseNode({ deployment }: World, random: Random): Host[] {
  const nodes = deployment.sites.flatMap((site) => (site.nodes.length > 1 ? site.nodes : []));
  return [pick(random, nodes).host];
}

const noTrouble = async () => undefined;

export const timeFaults: Record<string, Fault> = {
  'weeks pass': {
    ...weeksWith({ 'all is well': noTrouble }),
    drillsOn: ['coded server', 'sites with default periods'],
  },
  'weeks with a doubtful date': {
    ...weeksWith({
      'the site is off': stopHome,
      // The store believes a clock that is up to 14 days ahead.
      'clocks are weeks ahead': (_, { home }) => setClocks(home, 16),
      'clocks are years behind': (_, { home }) => setClocks(home, -730),
    }),
    drillsOn: ['server with default periods'],
  },
  'weeks without a node': {
    ...weeksWith({
      'it is off': (world, _, random) => switchOff(chooseNode(world, random)),
      'it is cut off': (world, _, random) => cutOff(world, chooseNode(world, random)),
    }),
    fits: ({ sites }) => sites.some(({ nodes }) => nodes.length > 1),
  },
  'weeks without a site': {
    ...weeksWith({
      'a replica is off': (_, { replica }) => switchOff(hostsOf(replica as Site)),
      'a replica is cut off': (world, { replica }) => cutOff(world, hostsOf(replica as Site)),
      'the home is off': stopHome,
    }),
    fits: ({ sites }) => sites.length > 1,
  },
};
