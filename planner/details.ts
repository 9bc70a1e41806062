/** The plan as tables, for those who check it, and as JSON. */

import { type Column, printTable } from '../src/clients/terminal/print.ts';
import { printCode } from '../src/contracts/storage/erasure-code.ts';
import { disksOf, rawBytesOf, serversOf } from './capacity.ts';
import { type Choice, compareCodes } from './codes.ts';
import type { Failure } from './failures.ts';
import { complete, type InputName, inputs, keyOf } from './inputs.ts';
import { describeLimit, type Failover, type Links } from './links.ts';
import { type Delays, latencyOf } from './load.ts';
import { sumOf } from './model/math.ts';
import { type Design, influencesOf, type Plan, type Question } from './plan.ts';
import { isCode } from './redundancy.ts';
import { onceIn } from './summary.ts';
import { plural, printBitRate, printBytes, printCount, printShare, printTime, printUsd } from './units.ts';

export function detailsOf(plan: Plan, question: Question, delays: Partial<Delays>): string {
  const { design, failures, limits, siteLimits, peakLoad, catalog } = plan;
  const { redundancy, risks } = design;
  const latency = latencyOf(design.sites[0].values, redundancy, delays);
  const { copies, codes } = compareCodes(question, design);
  const section = (title: string, text: string) => `\n${title}\n${text}`;
  const count = design.sites.length;
  const sites = count === 1 ? 'One site with its' : `${count} sites, joined by replication, each with its`;
  return [
    `\n${sites} catalog in ${catalog}.\n`,
    section('Sites', printTable(siteColumns, design.sites)),
    section('Failures', printTable(failureColumns, failures)),
    ...(plan.links === undefined ? [] : [section('Links', linkLines(plan.links))]),
    ...(plan.links === undefined ? [] : [section('Failover', printTable(failoverColumns, plan.links.failovers))]),
    section(
      'Risk of losing data within a year',
      [
        `disks, servers and power  ${onceIn(risks.hardware)}; more copies help against this`,
        `the whole site            ${onceIn(risks.site)}; only another site helps`,
        `operators and software    ${onceIn(risks.mistakes)}; versioning and backups help\n`,
      ].join('\n'),
    ),
    section('Limits', printTable(limitColumns, limits)),
    ...(siteLimits.length === 0 ? [] : [section('Use at peak load', printTable(siteLimitColumns, siteLimits))]),
    section(
      'Designs',
      printTable(
        designColumns,
        [plan.cheaper, design, plan.safer].filter((each) => each !== undefined),
      ),
    ),
    section('Copies and erasure codes', printTable(choiceColumns, copies === undefined ? codes : [copies, ...codes])),
    section(
      'Performance',
      `peak load ${printShare(peakLoad)} of the busiest resource; small PUT ${printTime(latency.putSec)}, ` +
        `small GET ${printTime(latency.getSec)}\n`,
    ),
    section('Inputs (change one with --set NAME=VALUE)', printTable(inputColumns, inputRows(question))),
  ].join('');
}

const siteColumns: readonly Column<Design['sites'][number]>[] = [
  { head: 'SITE', cell: ({ name }) => name },
  { head: 'SERVERS', cell: (site) => printCount(serversOf(site)), right: true },
  { head: 'PER RACK', cell: ({ racks }) => racks.join(' ') },
  { head: 'DISKS', cell: (site) => printCount(disksOf(site)), right: true },
  { head: 'SIZE', cell: (site) => printBytes(rawBytesOf(site)), right: true },
];

const failureColumns: readonly Column<Failure>[] = [
  { head: 'FAILED', cell: ({ level }) => level },
  { head: 'READS', cell: ({ reads }) => reads },
  { head: 'WRITES', cell: ({ writes }) => writes },
  { head: 'COPIED AGAIN', cell: ({ repair }) => (repair === undefined ? '-' : printBytes(repair.bytes)), right: true },
  { head: 'WITHIN', cell: ({ repair }) => (repair === undefined ? '-' : printTime(repair.seconds)), right: true },
];

function linkLines({ topology, count, rate, limits, averageRate, burstRate, siteRate, times }: Links): string {
  const time = (seconds: number | undefined) => (seconds === undefined ? 'never ends' : printTime(seconds));
  return [
    `a ${topology} of ${plural(count, 'link')} with ${printBitRate(rate)} each way`,
    describeLimit(limits[0]),
    `a link needs on average   ${printBitRate(averageRate)}`,
    `and during a checkpoint   ${printBitRate(burstRate)}`,
    `a site sends on average   ${printBitRate(siteRate)}`,
    `first copy                ${time(times?.firstCopySec)}`,
    `catching up               ${time(times?.catchUpSec)}`,
    ...(times?.checkpointSec === 0 ? [] : [`delivering a checkpoint   ${time(times?.checkpointSec)}`]),
    '',
  ].join('\n');
}

const failoverColumns: readonly Column<Failover>[] = [
  { head: 'MODE', cell: ({ mode }) => mode },
  { head: 'LOST', cell: ({ lost }) => (lost === undefined ? 'no limit' : printBytes(lost.bytes)), right: true },
  { head: 'WRITES WAIT', cell: ({ downSec }) => printTime(downSec), right: true },
  { head: 'ADDED TO A WRITE', cell: ({ addedWriteSec }) => printTime(addedWriteSec), right: true },
];

const limitColumns: readonly Column<Plan['limits'][number]>[] = [
  { head: 'LIMIT', cell: ({ what }) => what },
  {
    head: 'REACHED IN',
    cell: ({ reachedInSec }) => (Number.isFinite(reachedInSec) ? printTime(reachedInSec) : 'never'),
    right: true,
  },
];

const siteLimitColumns: readonly Column<Plan['siteLimits'][number]>[] = [
  { head: 'USED', cell: ({ share }) => printShare(share), right: true },
  { head: 'OF', cell: ({ what }) => what },
];

const designColumns: readonly Column<Design>[] = [
  {
    head: 'COPIES',
    cell: ({ redundancy }) => (isCode(redundancy) ? printCode(redundancy) : String(redundancy)),
    right: true,
  },
  { head: 'SERVERS', cell: ({ sites }) => printCount(sumOf(sites, serversOf)), right: true },
  { head: 'USD A MONTH', cell: ({ usdPerMonth }) => printUsd(usdPerMonth).replace(' USD', ''), right: true },
  { head: 'HARDWARE LOSES DATA', cell: ({ risks }) => onceIn(risks.hardware), right: true },
];

const choiceColumns: readonly Column<Choice>[] = [
  ...designColumns,
  { head: 'SPACE', cell: ({ space }) => space.toFixed(2), right: true },
  { head: 'DISK REPAIR', cell: ({ diskRepairSec }) => (diskRepairSec ? printTime(diskRepairSec) : '-'), right: true },
  { head: 'INDEX MEMORY', cell: ({ indexBytes }) => printBytes(indexBytes), right: true },
];

type InputRow = { readonly name: InputName; readonly value: string; readonly source: string };

function inputRows({ known }: Question): InputRow[] {
  const all = complete(known);
  return (Object.keys(inputs) as InputName[]).map((name) => {
    return { name, value: all[name].text, source: all[name].source };
  });
}

const inputColumns: readonly Column<InputRow>[] = [
  { head: 'NAME', cell: ({ name }) => keyOf(name) },
  { head: 'VALUE', cell: ({ value }) => value, right: true },
  { head: 'SOURCE', cell: ({ source }) => source },
  { head: 'MEANING', cell: ({ name }) => inputs[name].text },
];

/** Plain numbers: bytes, seconds, shares of 1, USD. */
export function jsonOf(plan: Plan, question: Question, delays: Partial<Delays>) {
  const { design, cheaper, safer, ...rest } = plan;
  const brief = (each: Design) => ({
    ...(isCode(each.redundancy) ? { erasure: printCode(each.redundancy) } : { copies: each.redundancy }),
    servers: sumOf(each.sites, serversOf),
    newServers: each.newServers,
    usdPerMonth: each.usdPerMonth,
    risks: each.risks,
  });
  const { copies, codes, recommended } = compareCodes(question, design);
  const compared = (each: Choice) => {
    const { space, diskRepairSec, indexBytes } = each;
    return { ...brief(each), space, diskRepairSec, indexBytes };
  };
  return {
    ...brief(design),
    racks: sumOf(design.sites, ({ racks }) => racks.length),
    disks: sumOf(design.sites, disksOf),
    rawBytes: sumOf(design.sites, rawBytesOf),
    sites: design.sites.map((site) => ({ name: site.name, servers: serversOf(site), serversInRacks: site.racks })),
    ...rest,
    latency: latencyOf(design.sites[0].values, design.redundancy, delays),
    alternatives: [cheaper, safer].filter((each) => each !== undefined).map(brief),
    comparison: [copies, ...codes].filter((each) => each !== undefined).map(compared),
    recommended: recommended && compared(recommended),
    influences: influencesOf(question, plan),
    inputs: Object.fromEntries(inputRows(question).map(({ name, value, source }) => [keyOf(name), { value, source }])),
  };
}
