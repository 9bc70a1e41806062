/** How fast one site can replicate to another, and what limits that. docs/planner/sites.md has the formulas. */
import { type Site, type Some, serversOf } from './capacity.ts';
import { blockBytes } from './failures.ts';
import { loadOf } from './load.ts';
import type { Redundancy } from './redundancy.ts';

export type LinkLimit = {
  readonly what: 'link' | 'servers' | 'memory' | 'tcp-buffer' | 'round-trip';
  /** The bytes of data per second that this limit allows on one link. */
  readonly rate: number;
};

/** The share of a link's rate that carries data. It is the least that `npm run bench -- sites` accepts. */
export const efficiency = 0.9;
/** The servers of a site are not equally busy, so together they reach only this share of the sum of their rates. */
const balance = 0.7;
/** The share of a server's `memory-bytes` that holds the blocks in flight from all other sites. */
const windowShare = 1 / 4;
/** A server opens one connection for each block in flight, and at most this many to one site. */
const maxConnections = 32;
/** The share of the kernel's largest buffer that a connection carries in a round trip: 1.6 of 4 MiB. */
const bufferShare = 0.4;

/** The name of each limit in a sentence, and what raises it. */
export const limitTexts: Readonly<Record<LinkLimit['what'], { readonly name: string; readonly remedy: string }>> = {
  link: { name: 'the link', remedy: 'use a faster one' },
  servers: { name: 'the speed of the servers', remedy: 'add servers, or use faster ones' },
  memory: { name: 'the memory for blocks in flight', remedy: 'raise memory-bytes, or add servers' },
  'tcp-buffer': {
    name: "the size of the kernel's TCP buffers",
    remedy: 'raise net.ipv4.tcp_wmem and tcp_rmem (here: tcp-buffer), or add servers',
  },
  'round-trip': { name: 'the round trip', remedy: 'add servers' },
};

/** Returns the limits of the slowest link, with the lowest first. Clients write in the first `writers` sites. */
export function linkLimitsOf(sites: Some<Site>, redundancy: Redundancy): Some<LinkLimit> {
  const { writers } = sites[0].values;
  const least = (name: 'link' | 'tcpBuffer') => Math.min(...sites.map(({ values }) => values[name]));
  const roundTripSec = Math.max(...sites.map(({ values }) => values.roundTrip));
  const connectionBytes = Math.min(blockBytes, bufferShare * least('tcpBuffer'));
  const others = sites.flatMap((site, at): LinkLimit[] => {
    const [sources, destinations] = at < writers ? [writers - 1, sites.length - 1] : [writers, 0];
    const share = serversOf(site) === 1 ? 1 : balance;
    const rate = (share * replicationRateOf(site, redundancy)) / (sources + destinations);
    if (sources === 0) return [{ what: 'servers', rate }];
    const blocks = (windowShare * site.values.memoryBytes) / sources / blockBytes;
    const bytesInFlight = share * serversOf(site) * Math.min(blocks, maxConnections) * connectionBytes;
    const otherwise = connectionBytes < blockBytes ? 'tcp-buffer' : 'round-trip';
    return [
      { what: 'servers', rate },
      { what: blocks < maxConnections ? 'memory' : otherwise, rate: bytesInFlight / roundTripSec },
    ];
  });
  const limits: [LinkLimit, ...LinkLimit[]] = [{ what: 'link', rate: efficiency * least('link') }, ...others];
  return limits.sort((left, right) => left.rate - right.rate);
}

/** Returns the bytes per second that fully load the site's disks, networks or main threads, without any clients. */
function replicationRateOf(site: Site, redundancy: Redundancy): number {
  const values = { ...site.values, read: 0, write: 1, serverWrite: site.values.serverReplication };
  return 1 / loadOf({ ...site, values }, redundancy);
}
