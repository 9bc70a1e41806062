/** Calculates the effect of each failure, the duration of its repair, and the probability of data loss. */
import { partitionCount } from '../src/contracts/storage/block-name.ts';
import { disksOf, fillOf, type Level, type Site, type Some, serversOf, slotsInOne } from './capacity.ts';
import { mttdl, repairTime } from './model/durability.ts';
import { sum } from './model/math.ts';
import { atLeastOnce, binomialAbove, choose } from './model/probability.ts';
import { isCode, type Redundancy, shareOfSlot, slotsOf, sparesOf } from './redundancy.ts';
import { daySec, yearSec } from './units.ts';

/** The store's block size, and how many blocks it repairs at once. */
export const blockBytes = 8 * 2 ** 20;
const blocksAtOnce = 8;

export type Failure = {
  readonly level: Level;
  readonly reads: 'continue' | 'stop';
  /** `pause`: until other disks take over. */
  readonly writes: 'continue' | 'pause' | 'stop';
  /** Bytes that are copied again, and how long that takes; undefined where nothing is left to copy to or from. */
  readonly repair?: { readonly bytes: number; readonly seconds: number };
};

/** W of M copies, as the store sets it. A code needs one spare fragment. */
export function writeQuorum(redundancy: Redundancy): number {
  if (isCode(redundancy)) return redundancy.data + 1;
  return Math.max(Math.min(2, redundancy), Math.floor(redundancy / 2) + 1);
}

/** A site and the data on it, counted once. */
type Stored = { readonly site: Site; readonly redundancy: Redundancy; readonly data: number };

export function failureOf(level: Level, stored: Stored): Failure {
  const { site, redundancy } = stored;
  const lost = slotsInOne(level, site, redundancy);
  if (lost > sparesOf(redundancy)) return { level, reads: 'stop', writes: 'stop' };
  const writes = slotsOf(redundancy) - lost >= writeQuorum(redundancy) ? 'continue' : 'pause';
  return { level, reads: 'continue', writes, repair: repairOf(level, stored) };
}

/**
 * The number of servers that can take the copies of a lost disk, or of `lostServers`. If every server or every rack has
 * its full share of each partition, the copies can only be restored where they were lost.
 */
function receiversOf(site: Site, slots: number, lostServers: number): number {
  const [servers, inRack = 1] = [serversOf(site), ...site.racks];
  if (lostServers === 0 && slots % servers === 0) return 1;
  const staysInRack = slots % site.racks.length === 0 && lostServers < inRack;
  return (staysInRack ? inRack : servers) - lostServers;
}

/** The estimate assumes that each server fills one disk at a time. A server with many disks is faster than that. */
function repairOf(level: Level, { site, redundancy, data }: Stored) {
  const { values } = site;
  const [largestRack = 1] = site.racks;
  const servers = { disk: 0, server: 1, rack: largestRack, site: 0 }[level];
  const disks = level === 'disk' ? 1 : servers * values.disksPerServer;
  const { partitions } = fillOf(site, redundancy, level);
  const bytes = (disks * partitions * data * shareOfSlot(redundancy, values)) / partitionCount;
  const atOnce = Math.min(disks * partitions, receiversOf(site, slotsOf(redundancy), servers));
  const readShards = slotsOf(redundancy) - sparesOf(redundancy);
  const { totalSec, trafficBytes } = repairTime({
    dataBytes: bytes,
    blockBytes: Math.min(blockBytes, values.objectSize) * shareOfSlot(redundancy, values),
    readShards,
    sources: Math.max(atOnce, Math.min(atOnce * readShards, disksOf(site) - disks)),
    targets: atOnce,
    nodeBps: values.diskSpeed,
    throttle: values.repairShare,
    perBlockSec: 2 * values.diskLatency,
    concurrencyPerSource: blocksAtOnce,
    detectSec: values.detection,
  });
  if (!isCode(redundancy)) return { bytes, seconds: totalSec };
  // To rebuild one fragment, a server's main thread receives, hashes and encodes the whole block.
  const rebuildRate = atOnce * Math.min(values.network, values.serverWrite) * values.repairShare;
  return { bytes, seconds: Math.max(totalSec, values.detection + trafficBytes / rebuildRate) };
}

/** Yearly probabilities of losing data, by cause. */
export type Risks = {
  /** Disks and servers, one after another or together in a power failure. More copies help against these alone. */
  readonly hardware: number;
  readonly site: number;
  readonly mistakes: number;
};

export function risksOf(sites: Some<Site>, redundancy: Redundancy, data: number): Risks {
  const [site] = sites;
  const { values } = site;
  const disks = disksOf(site);
  const [slots, fatal] = [slotsOf(redundancy), sparesOf(redundancy) + 1];
  // On few disks the copysets overlap, and each fatal combination of disks must count only once.
  const sets = Math.min(partitionCount, choose(disks, fatal) / choose(slots, fatal));
  const perYear = values.diskFailures + (serversOf(site) > 1 ? values.serverLosses : 0);
  const { mttdlYears } = mttdl({
    n: slots * sites.length,
    tolerate: fatal * sites.length - 1,
    mtbfSec: yearSec / perYear,
    mttrSec: repairOf('disk', { site, redundancy, data }).seconds,
    repair: 'parallel',
  });
  const setIsLost = binomialAbove(slots, values.lostAfterPowerFailure, fatal - 1);
  const inPowerFailure = atLeastOnce(setIsLost, sets) * values.powerFailures;
  const whole = serversOf(site) > 1 ? crowdedRisk({ site, redundancy, data }) : values.serverLosses;
  const alone = sites.length === 1;
  return {
    hardware: sum([sets / mttdlYears, alone ? inPowerFailure + whole : 0]),
    site: alone ? values.siteLosses : bothSitesLost(sites.length, values.siteLosses),
    mistakes: values.mistakes,
  };
}

/** The yearly risk that a server with several fragments of a block is destroyed, and more fails during its repair. */
function crowdedRisk(stored: Stored): number {
  const { site, redundancy } = stored;
  const inServer = slotsInOne('server', site, redundancy);
  if (!isCode(redundancy) || inServer === 1) return 0;
  const { serverLosses, diskFailures, disksPerServer } = site.values;
  const [others, spares] = [serversOf(site) - 1, redundancy.parity - inServer];
  const duringRepair = (perYear: number) => -Math.expm1((-perYear * repairOf('server', stored).seconds) / yearSec);
  const byServers = binomialAbove(others, duringRepair(serverLosses), Math.floor(spares / inServer));
  const byDisks = binomialAbove(others * disksPerServer, duringRepair(diskFailures), spares);
  return serversOf(site) * serverLosses * (byServers + byDisks);
}

const rebuildSec = 30 * daySec;

/** Another site is lost before the first one is rebuilt. */
function bothSitesLost(sites: number, lossesPerYear: number): number {
  const mtbfSec = yearSec / lossesPerYear;
  return 1 / mttdl({ n: sites, tolerate: sites - 1, mtbfSec, mttrSec: rebuildSec, repair: 'parallel' }).mttdlYears;
}
