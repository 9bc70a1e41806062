/**
 * The bandwidth that the links between sites need, and what a failover costs. docs/planner/sites.md has the formulas.
 */
import { CopysetError } from '../src/base/errors.ts';
import type { Site, Some } from './capacity.ts';
import type { Values } from './inputs.ts';
import { efficiency, type LinkLimit, limitTexts, linkLimitsOf } from './link-limits.ts';
import type { Redundancy } from './redundancy.ts';
import { printBitRate, printTime } from './units.ts';

export type Failover = {
  readonly mode: 'asynchronous' | 'synchronous' | 'automatic';
  /** The most acknowledged data that is lost, and how far back those writes go. Undefined if the link falls behind. */
  readonly lost: { readonly bytes: number; readonly seconds: number } | undefined;
  /** How long writes that depend on the lost site fail. */
  readonly downSec: number;
  /** How much longer each small write takes while both sites are up. */
  readonly addedWriteSec: number;
};

/** All rates are bytes per second in one direction. Except in `limits`, they include the overhead of the protocols. */
export type Links = {
  readonly topology: 'star' | 'mesh';
  readonly count: number;
  /** The bandwidth of the slowest link. */
  readonly rate: number;
  /** What limits replication over that link, with the lowest limit first. */
  readonly limits: Some<LinkLimit>;
  /** The bandwidth that the busiest link needs on average. */
  readonly averageRate: number;
  /** The bandwidth that it needs to deliver a checkpoint within `checkpoint-within`. */
  readonly burstRate: number;
  /** The average rate at which the busiest site sends, summed over its links. */
  readonly siteRate: number;
  /** What crosses a link for each checkpoint. It is less than the checkpoint if differences are used. */
  readonly checkpointBytes: number;
  /** Undefined if replication is too slow for the average rate, because it then falls further and further behind. */
  readonly times:
    | { readonly firstCopySec: number; readonly catchUpSec: number; readonly checkpointSec: number }
    | undefined;
  readonly failovers: readonly Failover[];
};

/** A change crosses an idle link three times: as a log entry, as the request for its block, and as the block. */
const lagRoundTrips = 1.5;
/** The time for which both sites work on a change, as the same benchmark has measured it. */
const processingSec = 0.1;
const standbyRoundTrips = 2;
/** The standby waits for six seconds without a heartbeat, asks the home, and takes over. */
const automaticSec = 8;
/** A sender encodes about this many bytes per second as differences, so `auto` uses none on a faster link. */
export const differenceRate = 200e6;

/** The bytes of a checkpoint that cross a link of this rate, if the checkpoint has to arrive within `seconds`. */
function sentBytesOf({ checkpoint, checkpointSaving }: Values, rate: number, seconds: number): number {
  const usesDifferences = Math.max(rate, checkpoint / seconds) < differenceRate;
  return usesDifferences ? checkpoint * (1 - checkpointSaving) : checkpoint;
}

/** The average rate at which new data crosses a link of this rate, whether the data stays or not. */
export function sentRateOf(values: Values, rate: number): number {
  const { growth, churn, checkpointEvery } = values;
  return growth + churn + sentBytesOf(values, rate, checkpointEvery) / checkpointEvery;
}

/** Returns undefined for a single site. The workload is that of the first site, and the links are the worst of all. */
export function linksOf(sites: Some<Site>, redundancy: Redundancy): Links | undefined {
  const [{ values }] = sites;
  const { data, growth, churn, checkpoint, checkpointEvery, checkpointWithin, writers, outage } = values;
  if (writers > sites.length)
    throw new CopysetError('request.invalid', `writers is ${writers}; it must not exceed the number of sites`);
  if (sites.length === 1) return undefined;
  const rate = Math.min(...sites.map((site) => site.values.link));
  const roundTripSec = Math.max(...sites.map((site) => site.values.roundTrip));
  // The writers share the steady writes, but all checkpoints may come from one of them.
  const steady = (growth + churn) / writers;
  const checkpointBytes = sentBytesOf(values, rate, checkpointEvery);
  const encodingSec = checkpointBytes < checkpoint ? checkpoint / differenceRate : 0;
  const withinSec = Math.min(checkpointWithin, checkpointEvery);
  const average = steady + checkpointBytes / checkpointEvery;
  const limits = linkLimitsOf(sites, redundancy);
  const usable = limits[0].rate;
  const keepsUp = usable > average;
  const lagSec = lagRoundTrips * roundTripSec + processingSec;
  const secondsToSend = (bytes: number) => lagSec + bytes / (usable - steady);
  const checkpointSec = checkpoint === 0 ? 0 : Math.max(secondsToSend(checkpointBytes), lagSec + encodingSec);
  const lostSec = Math.max(checkpointSec, secondsToSend(values.objectSize));
  const lost = { bytes: Math.max(checkpoint, values.objectSize) + steady * lostSec, seconds: lostSec };
  const standby = { lost: { bytes: 0, seconds: 0 }, addedWriteSec: standbyRoundTrips * roundTripSec };
  const withStandby: Failover[] = [
    { mode: 'synchronous', downSec: values.response, ...standby },
    { mode: 'automatic', downSec: automaticSec, ...standby },
  ];
  const times = {
    firstCopySec: data / (usable - average),
    catchUpSec: outage * Math.max(average / (usable - average), encodingSec / (checkpointEvery - encodingSec)),
    checkpointSec,
  };
  return {
    topology: writers === 1 ? 'star' : 'mesh',
    count: (writers * (writers - 1)) / 2 + writers * (sites.length - writers),
    rate,
    limits,
    averageRate: average / efficiency,
    burstRate: (steady + sentBytesOf(values, rate, withinSec) / withinSec) / efficiency,
    siteRate: ((sites.length - 1) * average) / efficiency,
    checkpointBytes,
    times: keepsUp ? times : undefined,
    failovers: [
      { mode: 'asynchronous', lost: keepsUp ? lost : undefined, downSec: values.response, addedWriteSec: 0 },
      ...(writers === 1 ? withStandby : []),
    ],
  };
}

/** Describes why the links are not sufficient, or why the sites cannot fill them as far as they need to. */
export function linkShortcomings({ rate, limits, averageRate, burstRate, times }: Links): string[] {
  const neededRate = times === undefined ? averageRate : burstRate;
  const tooLow = limits.filter((limit, at) => limit.rate / efficiency < neededRate || (at === 0 && !times));
  const needed = printBitRate(neededRate);
  const distinct = tooLow.filter(({ what }, at) => tooLow.findIndex((other) => other.what === what) === at);
  return distinct.map((limit) => {
    const goal = times === undefined ? 'on average' : 'to deliver a checkpoint in time';
    if (limit.what !== 'link' || limit !== limits[0])
      return `${describeLimit(limit)}, but it needs ${needed} ${goal}; ${limitTexts[limit.what].remedy}`;
    const link = `a link of ${printBitRate(rate)}`;
    if (times === undefined) return `${link} falls behind, because it needs ${needed} on average`;
    return `${link} takes ${printTime(times.checkpointSec)} for a checkpoint; ${needed} would deliver it in time`;
  });
}

/** The rate in this text includes the overhead of the protocols, so that it can be compared with that of the link. */
export function describeLimit({ what, rate }: LinkLimit): string {
  return `${limitTexts[what].name} limits replication to ${printBitRate(rate / efficiency)}`;
}
