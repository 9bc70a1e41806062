/** Faults of processes, links and clocks. None of them may lose data, however many happen at once. */
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { type Host, partition } from '../backends/backend.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning, namesOf, pickIfAny } from './fault.ts';
import { anyNodes, anywhere } from './places.ts';

const minuteMs = 60_000;
const yearMs = 365 * 24 * 60 * minuteMs;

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

export function outage({ sentence, stop, start }: Outage, choose?: (world: World, random: Random) => Host[]): Fault {
  return {
    ...(choose === undefined && { places: anywhere, isSudden: true }),
    affects: ['repair', 'replication'],
    begin: async (world, random, _, placed) => {
      const hosts = (choose?.(world, random) ?? placed).filter(isRunning);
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
    places: anywhere,
    variants: how === 'cut' ? ['from all', 'from one node'] : ['from all', 'to all', 'from one node', 'to one node'],
    affects: ['repair', 'replication'],
    begin: async ({ deployment: { network, hosts, nodes } }, random, variant, inside) => {
      const others = hosts.filter((host) => !inside.includes(host));
      const node = shuffled(random, nodes).find(({ host }) => others.includes(host));
      const outside = variant.endsWith('all') || node === undefined ? others : [node.host];
      if (inside.length === 0 || outside.length === 0) return undefined;
      const [from, to] = variant.startsWith('from') ? [outside, inside] : [inside, outside];
      await (how === 'cut' ? partition(network, from, to) : network[how](from, to));
      const end = () => network.heal().then(() => 'All cuts of the network end.');
      return { text: describe(namesOf(from), namesOf(to)), end };
    },
  };
}

function wrongClock(unit: string, unitMs: number, amounts: readonly number[]): Fault {
  return {
    places: [...anyNodes, 'edge'],
    variants: ['ahead after a reboot', 'behind', 'ahead', 'behind after a reboot'],
    affects: ['backup', 'lifecycle', 'collection', 'replication'],
    begin: async (_, random, variant, placed) => {
      const hosts = placed.filter((host) => host.servers.has('copyset') && host.clockAheadMs === 0);
      if (hosts.length === 0) return undefined;
      const amount = pick(random, amounts) * (variant.startsWith('ahead') ? 1 : -1);
      const rebooted = variant.endsWith('reboot') ? hosts.filter(isRunning) : [];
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
  kill: { ...outage(outages.kill), drillsOn: ['server with a rule and limits', 'four nodes'] },
  pause: { ...outage(outages.pause), drillsOn: ['cluster on S3', 'three sites'] },
  'power loss': { ...outage(outages.powerLoss), drillsOn: ['coded server', 'coded cluster', 'two sites'] },
  partition: {
    ...cut('cut', (from, to) => `The network is cut between ${from} and ${to}.`),
    isOutage: true,
    drillsOn: ['two sites', 'three sites', 'cluster'],
  },
  'one-way loss of packets': {
    ...cut('dropPackets', (from, to) => `Packets from ${from} to ${to} are lost.`),
    drillsOn: ['cluster and replica'],
  },
  'one-way firewall': {
    ...cut('blockConnections', (from, to) => `A firewall blocks connections from ${from} to ${to}.`),
    drillsOn: ['coded cluster'],
  },
  'clock wrong by minutes': {
    ...wrongClock('minutes', minuteMs, [3, 20]),
    drillsOn: ['two sites'],
  },
  'clock wrong by years': { ...wrongClock('years', yearMs, [2, 10]), drillsOn: ['server', 'cluster'] },
  'slow link': {
    isSlowness: true,
    places: anyNodes,
    affects: ['replication', 'collection'],
    drillsOn: ['sites with a trainer'],
    begin: async ({ deployment: { network } }, random, _, hosts) => {
      const host = pickIfAny(random, hosts);
      if (host === undefined) return undefined;
      const rate = pick(random, [0.2, 1, 4]);
      await network.limit(host, rate);
      const end = () => network.limit(host, Infinity).then(() => `The link of ${host.name} is fast again.`);
      return { text: `The link of ${host.name} carries only ${rate} Mbit/s.`, end };
    },
  },
  'slow engine': {
    affects: ['collection'],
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
    affects: ['repair'],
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
