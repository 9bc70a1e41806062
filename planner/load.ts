/** How busy disks, networks and servers are, and how long small requests take. */
import { disksOf, type Site, serversOf } from './capacity.ts';
import { writeQuorum } from './failures.ts';
import type { Values } from './inputs.ts';
import type { Dist } from './model/distribution.ts';
import { quorumLatencyQuantile } from './model/latency.ts';
import { type Redundancy, slotsOf, spaceOf } from './redundancy.ts';

/** Peak load as a share of what disks, networks and main threads can do; above 1 the site is overloaded. */
export function loadOf(site: Site, redundancy: Redundancy): number {
  const { read, write, diskSpeed, network, engineCopies, serverRead, serverWrite } = site.values;
  const space = spaceOf(redundancy, site.values);
  const onDisks = (read + space * engineCopies * write) / (disksOf(site) * diskSpeed);
  const servers = serversOf(site);
  /** In a cluster the server that a client talks to fetches most blocks from others, and sends copies to them. */
  const isCluster = servers > 1;
  const sent = isCluster ? 2 * read + space * write : read;
  const received = isCluster ? read + (space + 1) * write : write;
  const onThreads = (read / serverRead + write / serverWrite) / servers;
  return Math.max(onDisks, onThreads, Math.max(sent, received) / (servers * network));
}

/** How long volumes and the catalog take for a small request. */
export type Delays = { readonly writeSec: Dist; readonly readSec: Dist; readonly commitSec: Dist };

/** After W copies the store waits this long for the others, so that repair has less to do. */
const stragglerSec = 0.25;

/**
 * The median latency of a small PUT and a small GET, without the network of the client. Delays that were not measured
 * are estimated.
 */
export function latencyOf({ diskLatency, commitLatency }: Values, redundancy: Redundancy, measured: Partial<Delays>) {
  const disk: Dist = { type: 'exp', mean: diskLatency };
  const { writeSec = disk, readSec = disk, commitSec = { type: 'exp', mean: commitLatency } } = measured;
  const median = (dist: Dist, count: number, of: number) =>
    quorumLatencyQuantile({ dists: Array.from({ length: of }, () => dist), k: count, q: 0.5 }).valueSec;
  const slots = slotsOf(redundancy);
  const slowest = median(writeSec, slots, slots);
  const durable = Math.min(slowest, median(writeSec, writeQuorum(redundancy), slots) + stragglerSec);
  return { putSec: durable + median(commitSec, 1, 1), getSec: median(readSec, 1, 1) };
}
