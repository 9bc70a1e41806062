/** Faults of processes, links and clocks. None of them may lose data, however many happen at once. */
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { type Host, partition } from '../backends/backend.ts';
import { hostsOf } from '../deployment/deployment.ts';
import { chance } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning, namesOf, pickIfAny } from './fault.ts';

const minuteMs = 60_000;
const yearMs = 365 * 24 * 60 * minuteMs;

/** Chooses a node, a whole site, or any machine, such as the edge or the arbiter. */
function chooseHosts({ deployment }: World, random: Random): Host[] {
  const draw = random.float();
  if (draw < 0.55) return [pick(random, deployment.nodes).host];
  return draw < 0.75 ? hostsOf(pick(random, deployment.sites)) : [pick(random, deployment.hosts)];
}

type Outage = {
  /** The names of the machines complete this sentence. */
  readonly sentence: string;
  readonly stop: (host: Host) => unknown;
  readonly start: (host: Host) => void;
};

export const outages = {
  kill: { sentence: 'All programs are killed on', stop: (host) => host.kill(), start: (host) => host.boot() },
  pause: { sentence: 'All programs are paused on', stop: (host) => host.pause(), start: (host) => host.resume() },
  powerLoss: { sentence: 'The power fails on', stop: (host) => host.cutPower(), start: (host) => host.boot() },
} satisfies Record<string, Outage>;

export function outage({ sentence, stop, start }: Outage, choose = chooseHosts): Fault {
  return {
    begin: async (world, random) => {
      const hosts = choose(world, random).filter(isRunning);
      if (hosts.length === 0) return undefined;
      await Promise.all(hosts.map(async (host) => await stop(host)));
      const end = () => {
        for (const host of hosts) start(host);
        return `The programs on ${namesOf(hosts)} run again.`;
      };
      return { text: `${sentence} ${namesOf(hosts)}.`, end };
    },
  };
}

function cut(how: 'cut' | 'dropPackets' | 'blockConnections', describe: (from: string, to: string) => string): Fault {
  return {
    begin: async (world, random) => {
      const { network, hosts, nodes } = world.deployment;
      const inside = chooseHosts(world, random);
      const candidates = chance(random, 0.6)
        ? hosts
        : shuffled(random, nodes)
            .slice(0, 2)
            .map(({ host }) => host);
      const outside = candidates.filter((host) => !inside.includes(host));
      if (outside.length === 0) return undefined;
      const [from = [], to = []] = shuffled(random, [inside, outside]);
      await (how === 'cut' ? partition(network, from, to) : network[how](from, to));
      const end = () => network.heal().then(() => 'All cuts of the network end.');
      return { text: describe(namesOf(from), namesOf(to)), end };
    },
  };
}

function wrongClock(unit: string, unitMs: number, amounts: readonly number[]): Fault {
  return {
    begin: async (world, random) => {
      const hosts = chooseHosts(world, random).filter((host) => host.servers.has('copyset') && host.clockAheadMs === 0);
      if (hosts.length === 0) return undefined;
      const amount = pick(random, amounts);
      const rebooted = chance(random, 0.5) ? hosts.filter(isRunning) : [];
      for (const host of rebooted) await host.kill();
      for (const host of hosts) host.setClock(amount * unitMs);
      for (const host of rebooted) host.boot();
      const end = () => {
        for (const host of hosts) host.setClock(0);
        return `The clock of ${namesOf(hosts)} is corrected.`;
      };
      const error = `${Math.abs(amount)} ${unit} ${amount < 0 ? 'behind' : 'ahead'}`;
      return {
        text: `The clock of ${namesOf(hosts)} is ${error}${rebooted.length > 0 ? ' after a reboot' : ''}.`,
        end,
      };
    },
  };
}

export const machineFaults: Record<string, Fault> = {
  kill: outage(outages.kill),
  pause: outage(outages.pause),
  'power loss': outage(outages.powerLoss),
  partition: cut('cut', (from, to) => `The network is cut between ${from} and ${to}.`),
  'one-way loss of packets': cut('dropPackets', (from, to) => `Packets from ${from} to ${to} are lost.`),
  'one-way firewall': cut('blockConnections', (from, to) => `A firewall blocks connections from ${from} to ${to}.`),
  'clock wrong by minutes': wrongClock('minutes', minuteMs, [-20, -3, 3, 20]),
  'clock wrong by years': wrongClock('years', yearMs, [-2, 2, 10]),
  'slow link': {
    isSlowness: true,
    begin: async ({ deployment: { network, nodes } }, random) => {
      const { host } = pick(random, nodes);
      const rate = pick(random, [0.2, 1, 4]);
      await network.limit(host, rate);
      const end = () => network.limit(host, Infinity).then(() => `The link of ${host.name} is fast again.`);
      return { text: `The link of ${host.name} carries only ${rate} Mbit/s.`, end };
    },
  },
  'slow engine': {
    fits: ({ sites }) => sites.some(({ hasS3Volumes }) => hasS3Volumes),
    begin: async ({ deployment: { engineLink } }, random) => {
      const delayMs = pick(random, [100, 400, 800]);
      engineLink.quality = { ...engineLink.quality, delayMs };
      const end = () => {
        engineLink.quality = { ...engineLink.quality, delayMs: 0 };
        return 'The S3 service is fast again.';
      };
      return { text: `The S3 service below the volumes answers after ${2 * delayMs} ms.`, end };
    },
  },
  'lost member of the database': {
    fits: ({ sites }) => sites.some(({ catalog }) => catalog === 'PostgreSQL' || catalog === 'etcd'),
    begin: async ({ deployment }, random) => {
      const host = pickIfAny(random, deployment.sites.flatMap(({ database }) => database).filter(isRunning));
      const [server, command] =
        [...(host?.servers ?? [])].find(([name]) => name === 'etcd' || name === 'postgres') ?? [];
      if (host === undefined || server === undefined || command === undefined) return undefined;
      await host.uninstall(server);
      const end = () => {
        host.servers.set(server, command);
        if (isRunning(host)) host.boot();
        return `The database on ${host.name} is back.`;
      };
      return { text: `The database on ${host.name} is killed.`, end };
    },
  },
};
