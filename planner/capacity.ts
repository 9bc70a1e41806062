/**
 * How many servers hold the data, as this store places it: 1,024 partitions, each copy of one on a single disk, copies
 * in different racks as far as there are racks. So the fullest disk counts, not the average.
 */
import { partitionCount } from '../src/contracts/storage/block-name.ts';
import { codeFits } from '../src/contracts/storage/erasure-code.ts';
import type { Values } from './inputs.ts';
import { range, sum } from './model/math.ts';
import { isCode, type Redundancy, shareOfSlot, slotsOf, spaceOf } from './redundancy.ts';

export const levels = ['disk', 'server', 'rack', 'site'] as const;
export type Level = (typeof levels)[number];

/** Servers and racks of one site; each server has the disks that the site's values say. */
export type Site = {
  readonly name: string;
  /** Servers in each rack. */
  readonly racks: readonly number[];
  readonly values: Values;
};

/** At least one. */
export type Some<T> = readonly [T, ...T[]];

/** The requirements for one site. `servers` and `racks` are set if the hardware exists already. */
export type SiteRequest = {
  readonly name: string;
  readonly servers?: number | undefined;
  readonly racks?: number | undefined;
  /** The number of disks per server was not given. The planner chooses it, up to the usual number. */
  readonly anyDisks: boolean;
  readonly values: Values;
};

export function serversOf({ racks }: Site): number {
  return sum(racks);
}

export function disksOf(site: Site): number {
  return serversOf(site) * site.values.disksPerServer;
}

export function rawBytesOf(site: Site): number {
  return disksOf(site) * site.values.disk;
}

/** What a disk holds of our copies. Below an engine with copies of its own, they take several times their size. */
export function usableDiskBytes({ disk, engineCopies }: Values): number {
  return disk / engineCopies;
}

/** The widest part of a site that can fail while the rest goes on. */
export function largestDomain(site: Site): Level {
  if (site.racks.length > 1) return 'rack';
  return serversOf(site) > 1 ? 'server' : 'disk';
}

/** The most copies or fragments of a block that one disk, server, rack or site holds. */
export function slotsInOne(level: Level, site: Site, redundancy: Redundancy): number {
  const [slots, servers] = [slotsOf(redundancy), serversOf(site)];
  if (level === 'rack' && isCode(redundancy) && servers < slots) {
    // Fragments are spread over servers first, so the largest rack gets more than its share.
    const inRack = Math.max(...site.racks);
    return inRack * Math.floor(slots / servers) + Math.min(inRack, slots % servers);
  }
  return Math.ceil(slots / { disk: disksOf(site), server: servers, rack: site.racks.length, site: 1 }[level]);
}

/** Whether the store accepts the redundancy on this site. A code must also stay readable without one `survive`. */
export function canHold(site: Site, redundancy: Redundancy, survive: Level = 'disk'): boolean {
  if (!isCode(redundancy)) return disksOf(site) >= redundancy;
  const disksPerServer = range(serversOf(site)).map(() => site.values.disksPerServer);
  return codeFits(redundancy, disksPerServer) && slotsInOne(survive, site, redundancy) <= redundancy.parity;
}

/** Returns the number of partitions on the fullest disk. `disksInRacks` is the number of disks in each rack. */
function maxPartitions(disksInRacks: readonly number[], copies: number): number {
  const most = Math.ceil(copies / disksInRacks.length);
  let [copiesLeft, disksLeft, fullest] = [copies, sum(disksInRacks), 0];
  for (const disks of disksInRacks.toSorted((left, right) => right - left)) {
    const here = Math.min(most, (copiesLeft * disks) / disksLeft);
    fullest = Math.max(fullest, Math.ceil((partitionCount * here) / disks - 1e-9));
    copiesLeft -= here;
    disksLeft -= disks;
  }
  return fullest;
}

/** Returns the number of disks in each rack after the largest disk, server, rack or site has failed. */
function without(level: Level, { racks, values }: Site): number[] {
  const disks = racks.map((servers) => servers * values.disksPerServer).toSorted((left, right) => right - left);
  const [largest = 0, ...rest] = disks;
  const left = largest - { disk: 1, server: values.disksPerServer, rack: largest, site: largest }[level];
  return left > 0 ? [left, ...rest] : rest;
}

export type Fill = {
  /** Partitions on the fullest disk. */
  readonly partitions: number;
  /** The data, in bytes before replication, with which that disk is completely full. */
  readonly fullAtData: number;
  /** The most data, in bytes before replication, that keeps the fullest disk below its limits, also after a failure. */
  readonly maxData: number;
  /** Whether the remaining disks can hold all copies. If not, copies are restored after the failed part is replaced. */
  readonly isRestored: boolean;
};

/** Calculates how much data fits on a site if one part of the level `survive` can fail and be restored. */
export function fillOf(site: Site, redundancy: Redundancy, survive: Level): Fill {
  const { fillLimit, fillLimitAfterFailure, disksPerServer } = site.values;
  const slots = slotsOf(redundancy);
  const partitions = maxPartitions(
    site.racks.map((servers) => servers * disksPerServer),
    slots,
  );
  const left = without(survive, site);
  const isRestored = sum(left) >= slots;
  const dataPerDisk = usableDiskBytes(site.values) / shareOfSlot(redundancy, site.values);
  const dataAt = (limit: number, count: number) => (limit * dataPerDisk * partitionCount) / count;
  const afterFailure = isRestored ? dataAt(fillLimitAfterFailure, maxPartitions(left, slots)) : Infinity;
  return {
    partitions,
    fullAtData: dataAt(1, partitions),
    maxData: Math.min(dataAt(fillLimit, partitions), afterFailure),
    isRestored,
  };
}

/** Distributes the servers evenly: returns the number of servers in each rack. */
export function inRacks(servers: number, racks: number): number[] {
  return range(racks).map((rack) => Math.floor(servers / racks) + (rack < servers % racks ? 1 : 0));
}

export type Need = {
  /** Bytes before replication. */
  readonly data: number;
  readonly redundancy: Redundancy;
  /** The largest failure after which all copies can be restored from what is left. */
  readonly survive?: Level | undefined;
  readonly isEnough: (site: Site) => boolean;
};

/**
 * Returns the smallest site that is enough and has at least the requested servers and racks, if there is one. Spreading
 * the servers over more racks makes the loss of a rack smaller, and can save servers. So unless the racks are given,
 * the site has the fewest servers, and then the fewest racks.
 */
export function smallestSite(request: SiteRequest, { data, redundancy, survive, isEnough }: Need): Site | undefined {
  const { name, values } = request;
  /** Once each disk holds only one partition, more servers do not help, except to replace a failed rack. */
  const maxServers =
    Math.ceil((partitionCount * slotsOf(redundancy)) / values.disksPerServer) + 2 * values.serversPerRack;
  const toFillWhole = Math.ceil(
    (spaceOf(redundancy, values) * data) / (usableDiskBytes(values) * values.disksPerServer),
  );
  // Writes continue without one of these domains.
  const domains = isCode(redundancy) ? Math.ceil(slotsOf(redundancy) / (redundancy.parity - 1)) : redundancy;
  const fewest = Math.max(toFillWhole, survive === 'disk' ? 1 : domains + 1, request.servers ?? 0);
  const fewestRacks = isCode(redundancy) ? domains : domains + 1;
  for (let servers = fewest; servers <= maxServers; servers++) {
    const needed = Math.ceil(servers / values.serversPerRack);
    const spread = survive === 'rack' || (survive === undefined && needed > 1) ? fewestRacks : 1;
    const minRacks = Math.max(needed, spread, request.racks ?? 1);
    const justified = Math.floor(servers / Math.max(1, values.minServersPerRack));
    const maxRacks = spread > 1 && request.racks === undefined ? Math.max(minRacks, justified) : minRacks;
    const siteWith = (racks: number) => ({ name, values, racks: inRacks(servers, racks) });
    if (!isEnough(siteWith(maxRacks))) continue;
    let racks = minRacks;
    while (!isEnough(siteWith(racks))) racks += 1;
    return request.anyDisks ? withFewestDisks(siteWith(racks), isEnough) : siteWith(racks);
  }
  return undefined;
}

function withFewestDisks(site: Site, isEnough: Need['isEnough']): Site {
  const fewer = { ...site, values: { ...site.values, disksPerServer: site.values.disksPerServer - 1 } };
  return fewer.values.disksPerServer > 0 && isEnough(fewer) ? withFewestDisks(fewer, isEnough) : site;
}
