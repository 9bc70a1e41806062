/** The answer in a few sentences; the first one answers the question. */

import { printCode } from '../src/contracts/storage/erasure-code.ts';
import { disksOf, rawBytesOf, type Site, type SiteRequest, serversOf } from './capacity.ts';
import { type Choice, type Comparison, compareCodes } from './codes.ts';
import type { Failure } from './failures.ts';
import { complete, keyOf, type Values } from './inputs.ts';
import { limitTexts } from './link-limits.ts';
import { describeLimit, differenceRate, type Links } from './links.ts';
import { sumOf } from './model/math.ts';
import { type Design, dataAtEnd, designWith, influencesOf, type Plan, type Question, triedObjects } from './plan.ts';
import { isCode, printRedundancy, slotsOf, spaceOf } from './redundancy.ts';
import { plural, printBitRate, printBytes, printCount, printShare, printTime, printUsd, yearSec } from './units.ts';

export type Layout = {
  /** Of the longest line. */
  readonly columns: number;
  /** What to change in the running store. */
  readonly advice: readonly string[];
};

export function summaryOf(plan: Plan, question: Question, { columns, advice }: Layout): string {
  const sections = [
    ...(plan.shortcomings.length === 0 ? [] : [['Problem', `${plan.shortcomings.join('. ')}.`]]),
    ...advice.map((each) => ['Advice', each]),
    ...racksIn(plan, question),
    ['Space', spaceIn(plan)],
    ['Memory', memoryIn(plan)],
    ...untriedCatalogIn(plan),
    ['Failures', failuresIn(plan)],
    ...(plan.links === undefined ? [] : [['Links', linksIn(plan.links, plan.design.sites[0].values)]]),
    ...(plan.links === undefined ? [] : [['Failover', failoverIn(plan.links)]]),
    [isCode(plan.design.redundancy) ? 'Risk' : 'Copies', copiesIn(plan)],
    ['Erasure', codesIn(compareCodes(question, plan.design))],
    ['Assumed', assumptionsIn(plan, question)],
  ];
  const labelled = sections.map(([label = '', text = '']) => wrapped(`${label.padEnd(10)}${text}`, columns, 10));
  return [wrapped(answerTo(question, plan), columns), '\n', ...labelled].join('');
}

function untriedCatalogIn({ design: { sites }, catalog }: Plan): string[][] {
  const objects = Number((dataAtEnd(sites) / sites[0].values.objectSize).toPrecision(2));
  if (objects <= triedObjects[catalog]) return [];
  const tried = `the largest catalog that was run on ${catalog} had ${printCount(triedObjects[catalog])}`;
  return [['Catalog', `${printCount(objects)} objects are untried; ${tried}.`]];
}

function answerTo({ sites: requests, known }: Question, { design, shortcomings }: Plan): string {
  const { sites, newServers, usdPerMonth } = design;
  const disks = `${plural(sumOf(sites, disksOf), 'disk')}, ${printBytes(sumOf(sites, rawBytesOf))}`;
  const hardware = `${placesOf(sites)} (${disks})`;
  const cost = `about ${printUsd(usdPerMonth)} a month`;
  if (requests.every(({ servers }) => servers === undefined)) return `You need ${hardware}, ${cost}.`;
  if (known.data?.source === 'calculated') {
    const { data, period } = sites[0].values;
    const held = `${printBytes(data)} and what comes in ${printTime(period)}`;
    return `Your hardware holds ${held}: ${hardware}, ${cost}.`;
  }
  if (newServers === 0) {
    const start = shortcomings.length === 0 ? 'Your hardware is enough' : 'You need no more servers';
    return `${start}: ${hardware}, ${cost}.`;
  }
  const missing = sites.map((site, index) => ({
    name: site.name,
    count: serversOf(site) - (requests[index]?.servers ?? 0),
  }));
  const shares = missing.filter(({ count }) => count > 0).map(({ name, count }) => `${count} for ${name}`);
  const which = sites.length === 1 ? '' : ` (${listed(shares, 'and')})`;
  return `You need ${plural(newServers, 'more server')}${which}. Then you have ${hardware}, ${cost}.`;
}

/** `44 servers in 5 racks at each of 2 sites`. */
function placesOf(sites: readonly Site[]): string {
  const each = sites.map((site) => {
    const servers = plural(serversOf(site), 'server');
    return site.racks.length > 1 ? `${servers} in ${site.racks.length} racks` : servers;
  });
  if (sites.length === 1) return each.join('');
  if (new Set(each).size === 1) return `${each[0]} at each of ${sites.length} sites`;
  return listed(
    each.map((text, index) => `${text} at ${sites[index]?.name}`),
    'and',
  );
}

/** Says how the number of servers changes with as few and with as many racks as possible. */
function racksIn({ design }: Plan, { sites, survive }: Question): string[][] {
  if (design.newServers === 0) return [];
  const changes = [
    (site: SiteRequest) => ({ ...site, racks: site.racks ?? 1 }),
    (site: SiteRequest) => ({ ...site, values: { ...site.values, minServersPerRack: 1 } }),
  ];
  const others = changes
    .flatMap((change) => designWith(design.redundancy, sites.map(change), survive) ?? [])
    .filter(({ newServers }) => newServers !== design.newServers)
    .map((other) => placesOf(other.sites));
  if (others.length === 0) return [];
  return [['Racks', `More racks make the loss of one smaller. You could also use ${listed(others, 'or')}.`]];
}

/** Dates further ahead than this are not useful for planning. */
const farAheadSec = 20 * yearSec;

function spaceIn({ fill, limits: [first], design: { sites, redundancy } }: Plan): string {
  const { data, period, engineCopies } = sites[0].values;
  const onDisks = printBytes(spaceOf(redundancy, sites[0].values) * engineCopies * data);
  const raw = engineCopies === 1 ? '' : ` (${onDisks} with the copies of the storage engine below)`;
  const where = sites.length > 1 ? ' at each site' : '';
  const stored = `${printRedundancy(redundancy)} of ${printBytes(data)}${where}${raw}`;
  const fills = redundancy === 1 ? 'fills' : 'fill';
  const later = `in ${printTime(period)} to ${printShare(fill.atEnd)}`;
  const full = `${fills} the disks to ${printShare(fill.today)}, ${later}.`;
  if (first === undefined || first.reachedInSec > farAheadSec) return `${stored} ${full}`;
  const end = first.reachedInSec <= 0 ? 'is exceeded' : `runs out in ${printTime(first.reachedInSec)}`;
  return `${stored} ${full} ${first.what} ${end}.`;
}

function memoryIn({ memory: { advisedBytes, indexBytes, etcdBytes } }: Plan): string {
  const etcd = etcdBytes > 0 ? `, and etcd ${printBytes(etcdBytes)}` : '';
  return `Give each server at least ${printBytes(advisedBytes)}. Its indexes take ${printBytes(indexBytes)}${etcd}.`;
}

function failuresIn({ failures, design }: Plan): string {
  const repaired = failures.filter(({ repair }) => repair !== undefined);
  const down = failures.filter(({ level, reads }) => reads === 'stop' && level !== 'disk');
  const byTime = Map.groupBy(repaired, ({ repair }) => printTime(repair?.seconds ?? 0));
  const times = [...byTime].map(([time, group]) => (byTime.size === 1 ? time : `${time} (${levelsOf(group)})`));
  const isPausing = repaired.some(({ writes }) => writes === 'pause');
  const sentences = [
    ...(repaired.length === 0 ? ['When a disk fails, its data is lost.'] : []),
    ...(repaired.length === 0
      ? []
      : [
          `When a ${levelsOf(repaired)} fails, ${isPausing ? 'some writes wait for minutes' : 'nothing stops'}; ` +
            `all ${isCode(design.redundancy) ? 'fragments' : 'copies'} are restored in ${listed(times, 'or')}.`,
        ]),
    ...(down.length === 0 ? [] : [`While the ${levelsOf(down)} is down, so is the data.`]),
  ];
  return sentences.join(' ');
}

function linksIn(links: Links, values: Values): string {
  const { count, rate, limits, averageRate, burstRate, checkpointBytes, times } = links;
  const { checkpoint, checkpointWithin, checkpointEvery, outage } = values;
  const within = printTime(Math.min(checkpointWithin, checkpointEvery));
  const burst = checkpoint === 0 ? '' : `, and ${printBitRate(burstRate)} to deliver a checkpoint in ${within}`;
  const subject = count === 1 ? 'The link' : `Each of the ${count} links`;
  const need = `${subject} needs ${printBitRate(averageRate)} on average${burst}.${savingIn(checkpointBytes, values)}`;
  if (times === undefined) return need;
  const [limit] = limits;
  const speed =
    limit.what === 'link'
      ? `At ${printBitRate(rate)}`
      : `The sites cannot fill ${printBitRate(rate)}, because ${describeLimit(limit)}; ` +
        `${limitTexts[limit.what].remedy}. At that rate`;
  return (
    `${need} ${speed}, the first copy takes ${printTime(times.firstCopySec)}, and catching up after ` +
    `an outage of ${printTime(outage)} takes ${printTime(times.catchUpSec)}.`
  );
}

function savingIn(sentBytes: number, { checkpoint, checkpointSaving }: Values): string {
  if (checkpoint === 0 || checkpointSaving === 0) return '';
  return sentBytes < checkpoint
    ? ` Differences leave ${printBytes(sentBytes)} of each checkpoint, but a synchronous standby needs all of it.`
    : ` The saving is not counted, because differences help only below ${printBitRate(differenceRate)}.`;
}

function failoverIn({ topology, failovers }: Links): string {
  const sentences = failovers.map(({ mode, lost, downSec, addedWriteSec }) => {
    if (mode === 'synchronous')
      return `A synchronous standby loses nothing, but adds ${printTime(addedWriteSec)} to each write.`;
    if (mode === 'automatic') return `With an arbiter, it takes over by itself in about ${printTime(downSec)}.`;
    const loss = lost && `up to ${printBytes(lost.bytes)}, the writes of the last ${printTime(lost.seconds)}`;
    const waiting = topology === 'star' ? 'Writes' : 'The other sites go on; only conditional writes and settings';
    return (
      `When a site is lost, a failover loses ${loss ?? 'all that its links have not caught up with'}. ` +
      `${waiting} wait until an operator fails over, in an assumed ${printTime(downSec)}.`
    );
  });
  return sentences.join(' ');
}

function levelsOf(failures: readonly Failure[]): string {
  const levels = failures.map(({ level }) => level);
  return listed(levels, 'or');
}

/** Compares with the next cheaper and the next safer design. */
function copiesIn({ design, cheaper, safer }: Plan): string {
  const { redundancy, risks, newServers } = design;
  const sentences = [`With ${printRedundancy(redundancy)}, hardware failures destroy data ${onceIn(risks.hardware)}.`];
  if (cheaper !== undefined) {
    const [risk, cheaperRisk] = [onceIn(risks.hardware), onceIn(cheaper.risks.hardware)];
    const difference = risk === cheaperRisk ? 'and are about as safe' : `but lose data ${cheaperRisk}`;
    sentences.push(
      `${slotsOf(cheaper.redundancy)} ${priceOf(cheaper, design)}${risk === cheaperRisk ? '' : ','} ${difference}.`,
    );
  }
  if (safer !== undefined && safer.newServers > 0 && newServers === 0) {
    sentences.push(`${slotsOf(safer.redundancy)} do not fit.`);
  } else if (safer !== undefined) {
    const isEnough = risks.hardware <= risks.mistakes;
    const limit = isEnough ? ' and do not help against mistakes, the larger risk' : '';
    sentences.push(`${slotsOf(safer.redundancy)} ${priceOf(safer, design)}${limit}.`);
  }
  return sentences.join(' ');
}

/** Compares the best code with copies, and recommends one of the two. */
function codesIn({ copies, bestCode, recommended }: Comparison): string {
  if (bestCode === undefined) return 'No usual erasure code is suitable here.';
  const repairOf = ({ diskRepairSec }: Choice) => (diskRepairSec === undefined ? 'never' : printTime(diskRepairSec));
  const code = printRedundancy(bestCode.redundancy);
  const space = `${code} take ${bestCode.space.toFixed(2)} times the data on ${placesOf(bestCode.sites)}`;
  const price = copies && `, and ${priceOf(bestCode, copies)} compared with ${printRedundancy(copies.redundancy)}`;
  const repair = `a disk is repaired in ${repairOf(bestCode)}${copies ? ` (copies: ${repairOf(copies)})` : ''}`;
  const { redundancy } = recommended ?? bestCode;
  const advice = isCode(redundancy) ? `--erasure ${printCode(redundancy)}` : 'copies, until you need the space';
  const risk = onceIn(bestCode.risks.hardware);
  return `${space}${price ?? ''}. They lose data ${risk}, and ${repair}. Recommended: ${advice}.`;
}

function priceOf(other: Design, design: Design): string {
  const change = other.usdPerMonth / design.usdPerMonth - 1;
  if (Math.abs(change) < 0.01) return 'cost the same';
  return `cost ${printShare(Math.abs(change))} ${change < 0 ? 'less' : 'more'}`;
}

export function onceIn(perYear: number): string {
  const years = 1 / perYear;
  return years > 1e6
    ? 'less than once in a million years'
    : `once in ${printCount(Number(years.toPrecision(2)))} years`;
}

function assumptionsIn(plan: Plan, question: Question): string {
  const all = complete(question.known);
  const most = influencesOf(question, plan).map(({ name }) => `${keyOf(name)} ${all[name].text}`);
  const which = most.length === 0 ? '' : `${listed(most, 'and')}. `;
  return `${which}--details shows everything, --set NAME=VALUE changes it.`;
}

function listed(items: readonly string[], word: 'and' | 'or'): string {
  return items.length < 2 ? items.join('') : `${items.slice(0, -1).join(', ')} ${word} ${items.at(-1)}`;
}

/** Cut into lines, all but the first indented; a number stays with its unit. */
function wrapped(text: string, columns: number, indent = 0): string {
  const [first = '', ...words] = text.split(/(?<=\D) /);
  const lines = [first];
  for (const word of words) {
    const line = `${lines.at(-1)} ${word}`;
    if (line.length <= columns) lines[lines.length - 1] = line;
    else lines.push(' '.repeat(indent) + word);
  }
  return `${lines.join('\n')}\n`;
}
