/** Answers a capacity question with the cheapest safe design, and alternatives to compare it with. */

import { CopysetError } from '../src/base/errors.ts';
import { partitionCount } from '../src/contracts/storage/block-name.ts';
import {
  canHold,
  disksOf,
  fillOf,
  inRacks,
  type Level,
  largestDomain,
  type Need,
  rawBytesOf,
  type Site,
  type SiteRequest,
  type Some,
  serversOf,
  smallestSite,
  usableDiskBytes,
} from './capacity.ts';
import { type Failure, failureOf, type Risks, risksOf } from './failures.ts';
import { type InputName, inputs, type KnownInputs } from './inputs.ts';
import { type Links, linkShortcomings, linksOf, sentRateOf } from './links.ts';
import { loadOf } from './load.ts';
import { memoryOf, type PlannedMemory } from './memory.ts';
import { sumOf } from './model/math.ts';
import { isCode, printRedundancy, type Redundancy, shareOfSlot, sparesOf } from './redundancy.ts';
import { maxServersInSite, maxSimulatedServers, type SiteLimit, siteLimitsOf } from './site-limits.ts';
import { monthSec, plural, printBytes, printCount, printShare, type Unit } from './units.ts';

export type Question = {
  readonly sites: Some<SiteRequest>;
  /** Inputs that were given or measured; the others are assumed. */
  readonly known: KnownInputs;
  /** The copies or the code in each site. By default, the planner chooses a number of copies. */
  readonly redundancy?: Redundancy | undefined;
  /** The largest failure after which all copies can be restored from what is left. */
  readonly survive?: Level | undefined;
};

export type Design = {
  readonly redundancy: Redundancy;
  readonly sites: Some<Site>;
  /** Servers to add to the existing ones. */
  readonly newServers: number;
  readonly usdPerMonth: number;
  readonly risks: Risks;
};

type Limit = { readonly what: string; readonly reachedInSec: number };

export type Plan = {
  readonly design: Design;
  /** The designs with one copy fewer and one more, if they exist. */
  readonly cheaper: Design | undefined;
  readonly safer: Design | undefined;
  /** How full the fullest disk is, today and at the end of the period. */
  readonly fill: { readonly today: number; readonly atEnd: number };
  /** Sorted by time; the one that is reached first comes first. */
  readonly limits: readonly Limit[];
  readonly failures: readonly Failure[];
  readonly peakLoad: number;
  readonly catalog: 'SQLite' | 'etcd' | 'PostgreSQL';
  /** The memory of each server at the end of the period. */
  readonly memory: PlannedMemory;
  /** The limits of the largest site that more servers do not raise. */
  readonly siteLimits: readonly SiteLimit[];
  /** Why the existing hardware, or any hardware, is not sufficient. */
  readonly shortcomings: readonly string[];
  /** Undefined for a single site. */
  readonly links: Links | undefined;
};

const busyLimit = 0.8;
const offeredCopies = [2, 3, 4, 5];

export function planFor(question: Question): Plan {
  const requests = question.sites;
  if (question.redundancy === 1 && question.survive !== undefined && question.survive !== 'site') {
    throw new CopysetError('request.invalid', `A single copy does not survive the loss of a ${question.survive}`);
  }
  const designs = new Map<Redundancy, Design>();
  for (const redundancy of new Set([...offeredCopies, question.redundancy ?? 3])) {
    const design = designWith(redundancy, requests, question.survive);
    if (design !== undefined) designs.set(redundancy, design);
  }
  const design =
    question.redundancy === undefined ? cheapestSafe([...designs.values()]) : designs.get(question.redundancy);
  if (design === undefined) throw tooLarge(question);
  const { redundancy, sites } = design;
  const data = dataAtEnd(sites);
  const [site] = sites;
  const links = linksOf(sites, redundancy);
  const largest = sites.reduce((left, right) => (serversOf(right) > serversOf(left) ? right : left));
  const siteLimits = siteLimitsOf(largest, catalogOf(largest, data), data);
  const fills = sites.map((each) => {
    const { fullAtData } = fillOf(each, redundancy, 'disk');
    return { today: each.values.data / fullAtData, atEnd: data / fullAtData };
  });
  return {
    design,
    cheaper: isCode(redundancy) ? undefined : designs.get(redundancy - 1),
    safer: isCode(redundancy) ? undefined : designs.get(redundancy + 1),
    fill: { today: Math.max(...fills.map(({ today }) => today)), atEnd: Math.max(...fills.map(({ atEnd }) => atEnd)) },
    limits: limitsOf(design, question),
    failures: failuresOf(design, data),
    peakLoad: Math.max(...sites.map((each) => loadOf(each, redundancy))),
    catalog: catalogOf(site, data),
    memory: memoryOf(
      sites,
      redundancy,
      data,
      sites.some((each) => catalogOf(each, data) === 'etcd'),
    ),
    siteLimits,
    shortcomings: [
      ...requests.flatMap((request) => {
        const found = shortcomingsOf(request, redundancy, question.survive);
        return requests.length === 1 ? found : found.map((each) => `${request.name}: ${each}`);
      }),
      ...tooManyObjects(site, data),
      ...exceededLimits(largest, siteLimits),
      ...(links === undefined ? [] : linkShortcomings(links)),
    ],
    links,
  };
}

export function dataAtEnd(sites: readonly Pick<SiteRequest, 'values'>[]): number {
  return Math.max(...sites.map(({ values }) => values.data + values.growth * values.period));
}

/** The existing hardware; undefined if there is none. */
function existingSite({ name, servers, racks, values }: SiteRequest): Site | undefined {
  if (servers === undefined) return undefined;
  return { name, values, racks: inRacks(servers, racks ?? Math.ceil(servers / values.serversPerRack)) };
}

/** The most data that leaves space to restore all copies after the failure of `survive` or the largest domain. */
function maxDataOn(site: Site, redundancy: Redundancy, survive: Level | undefined): number {
  const isAsked = survive !== undefined && survive !== 'site';
  const { maxData, isRestored } = fillOf(site, redundancy, isAsked ? survive : largestDomain(site));
  return !canHold(site, redundancy, isAsked ? survive : undefined) || (isAsked && !isRestored) ? 0 : maxData;
}

function isEnoughFor(data: number, site: Site, { redundancy, survive }: Pick<Need, 'redundancy' | 'survive'>): boolean {
  return data <= maxDataOn(site, redundancy, survive) && loadOf(site, redundancy) <= busyLimit;
}

/**
 * Whether the existing servers can hold the data until the end of the period. By default with three copies, or two if
 * there are only two disks or several sites.
 */
export function fitsExistingServers({ sites: requests, redundancy, survive }: Question): boolean {
  const data = dataAtEnd(requests);
  const sites = requests.map(existingSite).filter((site) => site !== undefined);
  if (sites.length < requests.length) return false;
  const usual = sites.length > 1 ? 2 : Math.max(2, Math.min(3, ...sites.map(disksOf)));
  return sites.every((site) => isEnoughFor(data, site, { redundancy: redundancy ?? usual, survive }));
}

/** The smallest design with these copies or this code; undefined if no hardware is enough. */
export function designWith(
  redundancy: Redundancy,
  requests: readonly SiteRequest[],
  survive: Level | undefined,
): Design | undefined {
  const data = dataAtEnd(requests);
  const isEnough = (site: Site) => isEnoughFor(data, site, { redundancy, survive });
  const sites = requests.map((request) => {
    const existing = existingSite(request);
    if (existing !== undefined && isEnough(existing)) return existing;
    return smallestSite(request, { data, redundancy, isEnough, survive: survive === 'site' ? undefined : survive });
  });
  if (!isComplete(sites)) return undefined;
  return {
    redundancy,
    sites,
    newServers: sumOf(sites, (site, index) => serversOf(site) - (requests[index]?.servers ?? 0)),
    usdPerMonth: sumOf(sites, costOf) + trafficCostOf(sites),
    risks: risksOf(sites, redundancy, data),
  };
}

/** The design that the planner chooses if it may use only copies; undefined if no hardware is enough. */
export function designWithCopies({ sites, survive }: Question): Design | undefined {
  return cheapestSafe(offeredCopies.flatMap((copies) => designWith(copies, sites, survive) ?? []));
}

function isComplete(sites: readonly (Site | undefined)[]): sites is Some<Site> {
  return sites.length > 0 && sites.every((site) => site !== undefined);
}

function costOf(site: Site): number {
  return serversOf(site) * site.values.serverCost + (rawBytesOf(site) / 1e12) * site.values.diskCost;
}

/** The cost of sending new data to every other site once. */
function trafficCostOf([first, ...others]: Some<Site>): number {
  const rates = others.map(({ values }) => sentRateOf(first.values, Math.min(first.values.link, values.link)));
  return (rates.reduce((sum, rate) => sum + rate, 0) * monthSec * first.values.trafficCost) / 1e9;
}

/**
 * The cheapest design in which hardware failures are a smaller risk than mistakes, or nearly as small as possible. With
 * two copies in a single site, writes pause when one is unavailable, so three copies are preferred there.
 */
function cheapestSafe(designs: readonly Design[]): Design | undefined {
  const complete = designs.filter(({ newServers }) => newServers === 0);
  const offered = complete.length > 0 ? complete : designs;
  const writable = offered.filter(({ redundancy, sites }) => sparesOf(redundancy) >= 2 || sites.length > 1);
  const possible = writable.length > 0 ? writable : offered;
  const least = Math.min(...possible.map(({ risks }) => risks.hardware));
  const safe = possible.filter(({ risks }) => risks.hardware <= Math.max(risks.mistakes, 1.1 * least));
  return safe.toSorted((left, right) => left.usdPerMonth - right.usdPerMonth)[0];
}

function tooLarge({ sites, redundancy = 3 }: Question): CopysetError {
  const { disk, fillLimit } = sites[0].values;
  const most =
    (partitionCount * usableDiskBytes(sites[0].values) * fillLimit) / shareOfSlot(redundancy, sites[0].values);
  const partitions = `a store has ${printCount(partitionCount)} partitions, each on one disk`;
  return new CopysetError(
    'request.invalid',
    dataAtEnd(sites) > most
      ? `Too much data: ${partitions}, so disks of ${printBytes(disk)} hold at most ${printBytes(most)}. ` +
          'Use larger disks or a wide code such as --erasure 12+4, or divide the data among several stores'
      : `Too much load, or not enough space after a failure: ${partitions}, so more servers do not help. ` +
          'Use faster and larger disks and networks, or divide the data among several stores',
  );
}

/** Describes why the existing hardware of a site is not sufficient. */
function shortcomingsOf(request: SiteRequest, redundancy: Redundancy, survive: Level | undefined): string[] {
  const site = existingSite(request);
  if (site === undefined) return [];
  const most = maxDataOn(site, redundancy, survive);
  const data = dataAtEnd([request]);
  const load = loadOf(site, redundancy);
  const servers = plural(serversOf(site), 'server');
  return [
    ...(most === 0
      ? [`${servers} in ${plural(site.racks.length, 'rack')} cannot keep ${printRedundancy(redundancy)} apart`]
      : []),
    ...(most > 0 && most < data
      ? [
          `${printRedundancy(redundancy)} of ${printBytes(data)} do not fit on ${servers}, ` +
            `only of ${printBytes(most)}; ` +
            `disks of ${printBytes((site.values.disk * data) / most)} would be large enough`,
        ]
      : []),
    ...(load > 1 ? [`overloaded: ${load.toFixed(1)} times the capacity of ${servers}`] : []),
    ...(load > busyLimit && load <= 1
      ? [`too busy: peak load is ${printShare(load)} of the capacity of ${servers}`]
      : []),
  ];
}

/** `npm run bench -- large-store` has run each kind of catalog with this many objects. */
export const triedObjects = { SQLite: 1e7, etcd: 1e7, PostgreSQL: 3e7 };
/** Each kind of catalog is estimated to hold this many objects. */
const catalogObjects = { SQLite: 1e8, etcd: 1e7, PostgreSQL: 1e9 };

function catalogOf(site: Site, data: number): Plan['catalog'] {
  if (serversOf(site) === 1) return 'SQLite';
  return data / site.values.objectSize <= catalogObjects.etcd ? 'etcd' : 'PostgreSQL';
}

function tooManyObjects(site: Site, data: number): string[] {
  const [objects, most] = [data / site.values.objectSize, catalogObjects[catalogOf(site, data)]];
  if (objects <= most) return [];
  const count = printCount(Number(objects.toPrecision(2)));
  return [`${count} objects are too many for one catalog, which holds ${printCount(most)}`];
}

function exceededLimits(site: Site, limits: readonly SiteLimit[]): string[] {
  const servers = serversOf(site);
  const tooMany =
    servers > maxServersInSite
      ? `are too many, because a site has at most ${maxServersInSite}`
      : `are untried, because even the simulations of a site end at ${maxSimulatedServers}`;
  return [
    ...(servers > maxSimulatedServers ? [`${servers} servers ${tooMany}; use larger servers, or several stores`] : []),
    ...limits
      .filter(({ share }) => share > busyLimit)
      .map(({ what, share, remedy }) => `the site needs ${printShare(share)} of ${what}; ${remedy}`),
  ];
}

function limitsOf({ sites, redundancy }: Design, { known, survive }: Question): Limit[] {
  const limits = sites.flatMap((site): Limit[] => {
    const { data, growth, objectSize } = site.values;
    const until = (most: number) => (growth > 0 ? Math.max(0, most - data) / growth : Number.POSITIVE_INFINITY);
    const objects = catalogObjects[catalogOf(site, dataAtEnd(sites))];
    /** A given load is assumed to stay constant. */
    const growsWithData = known.read === undefined && known.write === undefined;
    return [
      { what: 'Disk space', reachedInSec: until(maxDataOn(site, redundancy, survive)) },
      { what: 'Catalog space', reachedInSec: until(objects * objectSize) },
      ...(growsWithData
        ? [{ what: 'Throughput', reachedInSec: until((busyLimit * data) / loadOf(site, redundancy)) }]
        : []),
    ];
  });
  const sorted = limits.toSorted((left, right) => left.reachedInSec - right.reachedInSec);
  return sorted.filter(({ what }, index) => sorted.findIndex((other) => other.what === what) === index);
}

/** The effects of losing a disk, a server, a rack (if there are several) and a whole site. */
export function failuresOf({ sites, redundancy }: Design, data: number): Failure[] {
  const [site] = sites;
  const parts = (['disk', 'server', 'rack'] as const).filter(
    (level) => level === 'disk' || level === 'server' || site.racks.length > 1,
  );
  const whole: Failure =
    sites.length > 1
      ? { level: 'site', reads: 'continue', writes: 'continue' }
      : { level: 'site', reads: 'stop', writes: 'stop' };
  return [...parts.map((level) => failureOf(level, { site, redundancy, data })), whole];
}

/** Only inputs with these units affect the amount of hardware. */
const sizing: readonly Unit[] = ['bytes', 'rate', 'time', 'share'];

export type Influence = { readonly name: InputName; readonly disks: number };

/** The assumptions that change the number of disks most when they are a quarter higher or a fifth lower. */
export function influencesOf({ sites, known, survive }: Question, { design }: Plan): Influence[] {
  const now = sumOf(design.sites, disksOf);
  const changeWith = (name: InputName, factor: number) => {
    const most = inputs[name].unit === 'share' ? 1 : Number.POSITIVE_INFINITY;
    const changed = sites.map((site) => {
      return { ...site, values: { ...site.values, [name]: Math.min(most, site.values[name] * factor) } };
    });
    const other = designWith(design.redundancy, changed, survive);
    return other === undefined ? 0 : Math.abs(sumOf(other.sites, disksOf) - now);
  };
  return (Object.keys(inputs) as InputName[])
    .filter((name) => known[name] === undefined && sizing.includes(inputs[name].unit))
    .map((name) => ({ name, disks: Math.max(changeWith(name, 0.8), changeWith(name, 1.25)) }))
    .filter(({ disks }) => disks > 0)
    .toSorted((left, right) => right.disks - left.disks)
    .slice(0, 3);
}
