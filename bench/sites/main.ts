/**
 * Measures replication between sites, next to MinIO's bucket replication and `rclone sync`:
 * `npm run bench -- sites [--quick] [--only NAME,...] [--scale FACTOR] [--baseline DIR] [--mbits N] [--write]`.
 *
 * The goals for fast links come first, and need root. Their names are save, server, parts, nodes, shares, throughput,
 * window, fleet and small, or fast for all of them. `--scale` multiplies their amounts of data. The
 * fleet is compared with that of `--baseline`, which is a clone of another version after `npm ci`.
 * `--congestion bbr` measures the window with BBR instead of CUBIC.
 *
 * The others use a slow link of `--mbits`. Their names are copyset, minio, rclone, steps, failover, pair and edge.
 * `--scale` reduces the larger number of buckets in `pair`.
 */
import { execFileSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { KiB, MiB } from '../../src/base/units.ts';
import { SlowLink } from '../../test/support/slow-link.ts';
import { formatFixed, formatWhole, median } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { whyNoEtcd } from '../../tools/engines/etcd.ts';
import { loadText, machine } from '../machine.ts';
import { type ResultSection, writeResult } from '../results-file.ts';
import { measureEdge } from './edge.ts';
import {
  type Cost,
  type FailoverTimes,
  type ManyBuckets,
  measureFailover,
  measureManyBuckets,
  partBytes,
} from './failover.ts';
import { fastLinkParts, measureFastLinks } from './fast-links.ts';
import { type Place, type Replicator, replicators } from './replicators.ts';
import { type MeasuredSteps, measureSteps } from './steps.ts';
import { train } from './training.ts';
import { largeBytes, type Measured, measure, smallBytes } from './workloads.ts';

const fastParts = Object.keys(fastLinkParts);
const parts = [...fastParts, ...Object.keys(replicators), 'steps', 'failover', 'pair', 'edge'];
const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    write: { type: 'boolean', default: false },
    only: { type: 'string', default: parts.join() },
    scale: { type: 'string' },
    baseline: { type: 'string' },
    congestion: { type: 'string', default: 'cubic' },
    mbits: { type: 'string', default: '200' },
  },
});
const scale = Number(values.scale ?? (values.quick ? 1 / 8 : 1));
if (!(scale > 0 && scale <= 6)) throw new Error('--scale must be a number above 0, at most 6');
const quality = { bytesPerSecond: (Number(values.mbits) * 1e6) / 8, delayMs: 50 };
const sizes = values.quick
  ? { largeObjects: 2, smallObjects: 1_000, lagSamples: 3 }
  : { largeObjects: 12, smallObjects: 6_000, lagSamples: 15 };

type Row = {
  readonly what: string;
  readonly show: (measured: Measured) => string;
  readonly goal?: { readonly text: string; readonly isMet: (measured: Measured) => boolean };
};

const seconds = (ms: number) => `${formatFixed(ms / 1000, 2)} s`;
const large = `${largeBytes / MiB} MiB`;

/** The records of an object, and the messages that an idle link exchanges meanwhile, are far smaller than this. */
const maxBytesWithoutData = 64 * KiB;

function trafficRow(what: string, field: 'copyBytes' | 'renameBytes'): Row {
  return {
    what: `bytes on the link to ${what} ${large}`,
    show: (measured) => formatWhole(measured[field]),
    goal: { text: 'no data', isMet: (measured) => measured[field] <= maxBytesWithoutData },
  };
}

const rows: readonly Row[] = [
  {
    what: `${sizes.largeObjects} objects of ${large}: share of the link's rate`,
    show: ({ largeBytesPerSecond }) => formatFixed(largeBytesPerSecond / quality.bytesPerSecond, 2),
    goal: { text: '>= 0.9', isMet: ({ largeBytesPerSecond }) => largeBytesPerSecond >= 0.9 * quality.bytesPerSecond },
  },
  {
    what: `${formatWhole(sizes.smallObjects)} objects of ${smallBytes / KiB} KiB: replicated per second`,
    show: ({ smallPerSecond }) => formatWhole(smallPerSecond),
    goal: {
      text: ">= 1,000, or the source's rate",
      isMet: ({ smallPerSecond, smallBacklogMs }) => smallPerSecond >= 1000 || smallBacklogMs < 1000,
    },
  },
  { what: 'written per second at the source', show: ({ sourcePerSecond }) => formatWhole(sourcePerSecond) },
  { what: 'complete after the last write', show: ({ smallBacklogMs }) => seconds(smallBacklogMs) },
  {
    what: `lag on an idle link: median (most) of ${sizes.lagSamples}`,
    show: ({ lagsMs }) => `${seconds(median(lagsMs))} (${seconds(Math.max(...lagsMs))})`,
    goal: { text: '< 1 s', isMet: ({ lagsMs }) => Math.max(...lagsMs) < 1000 },
  },
  trafficRow('copy', 'copyBytes'),
  trafficRow('rename', 'renameBytes'),
];

const verdictOf = (isMet: boolean) => (isMet ? 'met' : '**not met**');

/** Returns the results by the names of the replicators, and a note for each one that is not installed. */
async function measureEach<T>(ids: readonly string[], run: (replicator: Replicator, link: SlowLink) => Promise<T>) {
  const results = new Map<string, T>();
  const notes: string[] = [];
  for (const [id, start] of Object.entries(replicators).filter(([each]) => ids.includes(each))) {
    await using cleanUp = new AsyncDisposableStack();
    const place = await placeFor(id, cleanUp);
    const replicator = await start(place);
    if ('missing' in replicator) notes.push(`Skipped ${id}: ${replicator.missing}`);
    else results.set(replicator.name, await run(replicator, place.link));
  }
  return { results, notes };
}

async function compareReplicators(ids: readonly string[]): Promise<string[]> {
  const { results, notes } = await measureEach(ids, (replicator, link) => measure(replicator, link, sizes));
  const ours = results.get('Copyset');
  const cellsOf = ({ what, show, goal }: Row) => {
    const verdict = ours === undefined || goal === undefined ? '' : verdictOf(goal.isMet(ours));
    return [what, ...Array.from(results.values(), show), goal?.text ?? '', verdict];
  };
  return [markdownTable(['what', ...results.keys(), 'accepted', ''], rows.map(cellsOf)), ...notes];
}

async function compareSteps(): Promise<string[]> {
  const training = await train();
  if ('missing' in training) return [`Skipped steps: ${training.missing}`];
  const { results, notes } = await measureEach(['copyset', 'minio'], (each, link) =>
    measureSteps(each, link, training),
  );
  const row = (what: string, show: (steps: MeasuredSteps) => string) => [what, ...Array.from(results.values(), show)];
  const table = markdownTable(
    ['what', ...results.keys()],
    [
      ...(['first', 'second', 'third'] as const).flatMap((step) => [
        row(`${step} step: readable in the other site after`, (steps) => seconds(steps[step].lagMs)),
        row('share that crosses the link', (steps) => `${formatFixed(100 * steps[step].sentShare, 1)} %`),
      ]),
      row('time of the third save itself', ({ third }) => seconds(third.saveMs)),
    ],
  );
  const [ours, theirs] = results.values();
  if (ours === undefined || theirs === undefined) return [table, ...notes];
  const ratio = theirs.third.lagMs / ours.third.lagMs;
  return [
    table,
    `The third step arrives ${formatFixed(ratio, 1)} times as fast. The goal of 5 is ${verdictOf(ratio >= 5)}.`,
  ];
}

async function inNewPlace<T>(id: string, measureIn: (place: Place) => Promise<T>): Promise<T> {
  await using cleanUp = new AsyncDisposableStack();
  return await measureIn(await placeFor(id, cleanUp));
}

async function timeFailover(): Promise<string[]> {
  const missing = whyNoEtcd();
  if (missing !== undefined) return [`Skipped failover: ${missing}`];
  const times = await inNewPlace('failover', measureFailover);
  return [markdownTable(['what', 'Copyset', 'accepted', ''], failoverRows(times))];
}

function failoverRows({ costs, movePausesMs, resumeMs }: FailoverTimes): string[][] {
  const longestPauseMs = Math.max(...movePausesMs);
  const costRow = (what: string, { localMs, protectedMs }: Cost, accepted?: number) => {
    const roundTrips = Math.max(0, protectedMs - localMs) / (2 * quality.delayMs);
    const times = `${formatFixed(protectedMs, 1)} ms against ${formatFixed(localMs, 1)} ms`;
    const shown = `${formatFixed(roundTrips, 1)} (${times})`;
    return [
      what,
      shown,
      ...(accepted === undefined ? ['', ''] : [`<= ${accepted}`, verdictOf(roundTrips <= accepted)]),
    ];
  };
  return [
    ['writes resume after the home is killed', seconds(resumeMs), '<= 15 s', verdictOf(resumeMs <= 15_000)],
    [
      `pause of writes in a planned move: median (most) of ${movePausesMs.length}`,
      `${seconds(median(movePausesMs))} (${seconds(longestPauseMs)})`,
      '< 2 s',
      verdictOf(longestPauseMs < 2000),
    ],
    costRow(`round trips that the standby adds to a PUT of ${smallBytes / KiB} KiB`, costs.put, 3),
    costRow(`to a part of ${partBytes / MiB} MiB, including its transfer`, costs.part),
    costRow('to a GET', costs.get),
    costRow('to a GET of a missing key', costs.idleMiss),
    costRow('to the same while others write', costs.busyMiss),
  ];
}

async function comparePairs(): Promise<string[]> {
  const missing = whyNoEtcd();
  if (missing !== undefined) return [`Skipped pair: ${missing}`];
  const pairs: ManyBuckets[] = [];
  for (const buckets of [10, Math.min(1_000, Math.ceil(1_000 * scale))])
    pairs.push(await inNewPlace('pair', (place) => measureManyBuckets(place, buckets)));
  const row = (what: string, show: (pair: ManyBuckets) => string) => [what, ...pairs.map(show)];
  const table = markdownTable(
    row('what', ({ buckets }) => `${formatWhole(buckets)} buckets`),
    [
      row('idle: CPU time of the active site', ({ idle }) => `${formatFixed(idle.activeCpuMs, 1)} ms/s`),
      row('idle: CPU time of the standby', ({ idle }) => `${formatFixed(idle.standbyCpuMs, 1)} ms/s`),
      row('idle: traffic between the sites', ({ idle }) => `${formatWhole(idle.linkBytes)} B/s`),
      row('idle: traffic to and from the arbiter', ({ idle }) => `${formatWhole(idle.arbiterBytes)} B/s`),
      row('the active site is killed: the first bucket accepts a write', ({ firstWriteMs }) => seconds(firstWriteMs)),
      row('every bucket has accepted a write', ({ lastWriteMs }) => seconds(lastWriteMs)),
      row('the same writes once more, without a failover', ({ rewriteMs }) => seconds(rewriteMs)),
    ],
  );
  return [table];
}

async function readAtEdge(): Promise<string[]> {
  await using cleanUp = new AsyncDisposableStack();
  const { bytes, cold, warm, local } = await measureEdge(await placeFor('edge', cleanUp), values.quick ? 12 : 96);
  const row = (what: string, rate: number, limit: number) => {
    const rates = `${formatFixed(rate / limit, 2)} (${formatWhole(rate / MiB)} of ${formatWhole(limit / MiB)} MiB/s)`;
    return [what, rates, '>= 0.9', verdictOf(rate >= 0.9 * limit)];
  };
  const results = [
    row("cold: share of the link's rate", cold, quality.bytesPerSecond),
    row('warm: share of the rate at the upstream itself', warm, local),
  ];
  return [markdownTable([`one GET of ${bytes / MiB} MiB at an edge`, 'Copyset', 'accepted', ''], results)];
}

async function placeFor(id: string, cleanUp: AsyncDisposableStack): Promise<Place> {
  console.error(`Measuring ${id}`);
  const folder = await mkdtemp(join(tmpdir(), 'copyset-bench-sites-'));
  cleanUp.defer(() => rm(folder, { recursive: true }));
  return { folder, cleanUp, link: cleanUp.use(new SlowLink(quality)) };
}

async function report(section: ResultSection, run: () => Promise<readonly string[]>): Promise<void> {
  const loadBefore = loadText();
  const paragraphs = await run();
  const slowLink = `${values.mbits} Mbit/s, ${quality.delayMs} ms in each direction`;
  const about = section === 'fast-links' ? machine() : `${slowLink}; ${machine()}`;
  const result = [...paragraphs, `${about}; load average before ${loadBefore}, after ${loadText()}`].join('\n\n');
  console.log(result);
  if (values.write) await writeResult(section, result);
}

const only = values.only.split(',').flatMap((id) => (id === 'fast' ? fastParts : [id]));
const unknown = only.find((id) => !parts.includes(id));
if (unknown !== undefined) throw new Error(`--only takes some of ${parts.join()}, not ${unknown}`);
const fast = only.filter((id) => fastParts.includes(id));
if (fast.length === only.length) {
  await report('fast-links', () => measureFastLinks(fast, scale, values));
} else if (fast.length > 0) {
  // These measurements leave the real network for good, and the others need it to install programs.
  const args = [...process.execArgv, ...process.argv.slice(1), '--only', fast.join()];
  execFileSync(process.execPath, args, { stdio: 'inherit' });
}
if (only.some((id) => id in replicators)) await report('sites', () => compareReplicators(only));
if (only.includes('steps')) await report('steps', compareSteps);
if (only.includes('failover')) await report('failover', timeFailover);
if (only.includes('pair')) await report('pair', comparePairs);
if (only.includes('edge')) await report('edge', readAtEdge);
