/** The goals for replication over fast links, and the table that compares the measurements with them. */
import { resolve } from 'node:path';
import { KiB, MiB } from '../../src/base/units.ts';
import { etcdMembers } from '../../test/store/cluster/machines/databases.ts';
import { whyNoNetwork } from '../../test/store/cluster/machines/network.ts';
import { formatFixed, formatWhole, median } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { installIfPossible } from '../../tools/engines/debian.ts';
import { loadOnMachines } from '../fleet/machines.ts';
import { type Costs, measureCosts, measureShares, measureSteadyRate, measureTimes } from './pair-workloads.ts';
import { dataThreads, installMinio, type Pair, type PairShape, type StartPair, startCopysetPair } from './site-pair.ts';
import type { Batch } from './uploads.ts';
import { largeBytes, smallBytes } from './workloads.ts';

type Options = {
  /** The folder of another version of Copyset. */
  readonly baseline?: string | undefined;
  /** The congestion control of TCP with which the window is measured. */
  readonly congestion: string;
};

type Setup = Options & {
  /** Turns a number of objects, blocks or round trips into that for this run. */
  readonly scaled: (count: number) => number;
  readonly startMinio: StartPair | undefined;
};

type Row = {
  readonly what: string;
  readonly ours: number | undefined;
  readonly minio?: number | undefined;
  readonly unit: keyof typeof units;
  readonly goal?: readonly ['<=' | '>=', number];
};

const units = {
  seconds: (value: number) => `${formatFixed(value, 1)} s`,
  cost: (value: number) => `${formatFixed(value, 2)} s/GB`,
  ratio: (value: number) => formatFixed(value, 2),
  share: (value: number) => `${formatWhole(100 * value)} %`,
  rate: (value: number) => `${formatWhole(value / 1e6)} MB/s`,
  links: (value: number) => `${formatFixed(value, 2)} L`,
  bytes: (value: number) => `${formatFixed(value / MiB, 1)} MiB`,
  microseconds: (value: number) => `${formatWhole(1e6 * value)} µs`,
};

export const fastLinkParts: Readonly<Record<string, (setup: Setup) => Promise<readonly Row[]>>> = {
  save,
  server,
  parts,
  nodes,
  shares,
  throughput,
  window,
  fleet,
  small,
};

/** Returns paragraphs of Markdown. The process leaves the real network for good. */
export async function measureFastLinks(ids: readonly string[], scale: number, options: Options): Promise<string[]> {
  const missing =
    whyNoNetwork() ?? etcdMembers.whyMissing() ?? installIfPossible('cc', 'gcc') ?? installIfPossible('curl', 'curl');
  if (missing !== undefined) return [`Skipped ${ids.join()}: ${missing}`];
  const minio = await installMinio();
  const scaled = (count: number) => Math.ceil(count * scale);
  const setup = { ...options, scaled, startMinio: 'missing' in minio ? undefined : minio.start };
  const cells: string[][] = [];
  for (const [id, measure] of Object.entries(fastLinkParts).filter(([each]) => ids.includes(each))) {
    console.error(`Measuring ${id}`);
    for (const row of (await measure(setup)).map(cellsOf)) {
      console.error(`  ${row.join(' | ')}`);
      cells.push(row);
    }
  }
  const table = markdownTable(['what', 'Copyset', 'missing' in minio ? 'MinIO' : minio.name, 'goal', ''], cells);
  return 'missing' in minio ? [table, `Skipped MinIO: ${minio.missing}`] : [table];
}

function cellsOf({ what, ours, minio, unit, goal }: Row): string[] {
  const show = (value: number | undefined) => (value === undefined ? '' : units[unit](value));
  if (goal === undefined) return [what, show(ours), show(minio), '', ''];
  const [relation, limit] = goal;
  const verdictOf = (value: number) => ((relation === '<=' ? value <= limit : value >= limit) ? 'met' : '**not met**');
  const verdict = ours === undefined ? 'not measured' : verdictOf(ours);
  return [what, show(ours), show(minio), `${relation} ${show(limit)}`, verdict];
}

async function onPair<T>(shape: PairShape, measure: (pair: Pair) => Promise<T>, start = startCopysetPair): Promise<T> {
  await using cleanUp = new AsyncDisposableStack();
  return await measure(await start(shape, cleanUp));
}

async function onBoth<T>({ startMinio }: Setup, shape: PairShape, measure: (pair: Pair) => Promise<T>) {
  return { ours: await onPair(shape, measure), minio: startMinio && (await onPair(shape, measure, startMinio)) };
}

function largeObjects(objects: number): Batch {
  return { objects, bytes: largeBytes, clients: 3 };
}

async function save(setup: Setup): Promise<Row[]> {
  const link = { nodeMbits: 200, roundTripMs: 40 };
  const [bytes, bytesPerSecond] = [setup.scaled(32) * 8 * MiB, (0.8 * link.nodeMbits * 1e6) / 8];
  const batch = { objects: 1, bytes, clients: 1, parts: { hasCrc32: false, bytesPerSecond } };
  const lagSecondsOf = async (pair: Pair) => (await measureTimes(pair, batch)).lagMs / 1000;
  const what = `from the end of a save of ${formatWhole(bytes / bytesPerSecond)} s until the other site has it`;
  return [{ what, ...(await onBoth(setup, { count: 1, ...link }, lagSecondsOf)), unit: 'seconds', goal: ['<=', 2] }];
}

const perGb = (secondsPerObject: number) => (secondsPerObject * 1e9) / largeBytes;
const addedPerGb = ({ home, replica }: Costs) => perGb(home + replica);

const medianOver = (rounds: readonly Costs[], costOf: (costs: Costs) => number) => median(rounds.map(costOf));

/** Each object of the warm-up has as many blocks as a large one. */
function warmUpFor({ scaled }: Setup, batch: Batch): Batch {
  return { ...batch, objects: scaled(160), bytes: largeBytes / 8 };
}

type CostCase = {
  readonly title: string;
  readonly count: number;
  readonly objects: number;
  /** The least ratio of MinIO's cost to ours. */
  readonly goal: number;
  /** The busiest main thread may take this share of MinIO's whole cost. */
  readonly mainGoal?: number;
};

async function costRows(setup: Setup, { title, count, objects, goal, mainGoal }: CostCase): Promise<Row[]> {
  const batch = largeObjects(setup.scaled(objects));
  await using cleanUp = new AsyncDisposableStack();
  const pairs = [await startCopysetPair({ count }, cleanUp)];
  if (setup.startMinio !== undefined) pairs.push(await setup.startMinio({ count }, cleanUp));
  const [ours = [], minio] = await measureCosts(pairs, batch, warmUpFor(setup, batch));
  const ofBoth = (costOf: (costs: Costs) => number) => ({
    ours: medianOver(ours, costOf),
    minio: minio && medianOver(minio, costOf),
  });
  const added = ofBoth(addedPerGb);
  const ratios = minio?.map((theirs, round) => addedPerGb(theirs) / addedPerGb(ours[round] as Costs));
  const main = medianOver(ours, ({ mainThread }) => mainThread);
  return [
    { what: `${title}: CPU time that replication adds`, ...added, unit: 'cost' },
    { what: 'of that, in the home', ...ofBoth(({ home }) => perGb(home)), unit: 'cost' },
    {
      what: "MinIO's divided by ours",
      ours: added.minio && added.minio / added.ours,
      unit: 'ratio',
      goal: ['>=', goal],
    },
    { what: 'in the worst round', ours: ratios && Math.min(...ratios), unit: 'ratio' },
    { what: 'in the best round', ours: ratios && Math.max(...ratios), unit: 'ratio' },
    { what: 'what it adds to the busiest main thread', ours: perGb(main), unit: 'cost' },
    {
      what: "as a multiple of MinIO's whole cost",
      ours: added.minio && perGb(main) / added.minio,
      unit: 'ratio',
      ...(mainGoal !== undefined && { goal: ['<=', mainGoal] }),
    },
    { what: 'calculated: the rate that fills that main thread', ours: largeBytes / main, unit: 'rate' },
    {
      what: 'calculated: the rate for each core of the busier site',
      ...ofBoth(({ home, replica }) => largeBytes / Math.max(home, replica)),
      unit: 'rate',
    },
  ];
}

function server(setup: Setup): Promise<Row[]> {
  return costRows(setup, { title: 'one server to another', count: 1, objects: 12, goal: 1.3, mainGoal: 0.2 });
}

function nodes(setup: Setup): Promise<Row[]> {
  return costRows(setup, { title: 'three nodes to three', count: 3, objects: 6, goal: 1 });
}

async function costsOfOneServer(batch: Batch, warmUp: Batch): Promise<Costs[]> {
  return (await onPair({ count: 1 }, (pair) => measureCosts([pair], batch, warmUp))).flat();
}

/** The packaged MinIO cannot replicate parts that have a CRC32. */
async function parts(setup: Setup): Promise<Row[]> {
  const batch = { ...largeObjects(setup.scaled(12)), parts: { hasCrc32: true } };
  const rounds = await costsOfOneServer(batch, warmUpFor(setup, batch));
  const [all, main] = [medianOver(rounds, addedPerGb), medianOver(rounds, ({ mainThread }) => perGb(mainThread))];
  return [
    { what: 'one server to another, in parts with a CRC32 as from boto3', ours: all, unit: 'cost' },
    { what: 'of that, in the busiest main thread', ours: main, unit: 'cost' },
  ];
}

function shares({ scaled }: Setup): Promise<Row[]> {
  const batch = largeObjects(scaled(16));
  return onPair({ count: 3, volumes: 2 }, async (pair) => {
    const copies = await measureShares(pair, batch, 'copies');
    const coded = await measureShares(pair, batch, 'coded', '--erasure', '3+3');
    const row = (what: string, ours: number): Row => ({ what, ours, unit: 'share', goal: ['<=', 0.42] });
    return [
      row("the busiest of three nodes' share of the link's bytes, with copies: in the home", copies.home),
      row('with copies: in the replica', copies.replica),
      row('with the code 3+3: in the home', coded.home),
      row('with the code 3+3: in the replica', coded.replica),
    ];
  });
}

/** At this rate, two cores can keep up with twelve nodes. */
async function throughput({ scaled }: Setup): Promise<Row[]> {
  const nodeMbits = 80;
  const linksFilledBy = async (count: number, objects: number) => {
    const { totalMs } = await onPair({ count, nodeMbits }, (pair) => measureTimes(pair, largeObjects(objects)));
    return (objects * largeBytes * 8) / (totalMs * 1000 * nodeMbits);
  };
  const [three, six] = [await linksFilledBy(3, scaled(10)), await linksFilledBy(6, scaled(14))];
  const what = `throughput, if each of three nodes has a link of L = ${nodeMbits} Mbit/s`;
  return [
    { what, ours: three, unit: 'links', goal: ['>=', 2.1] },
    { what: 'with six nodes', ours: six, unit: 'links', goal: ['>=', Math.max(2.1, three)] },
  ];
}

/** The round trip is so long that the windows limit the rate, and not two cores. */
async function window({ scaled, congestion }: Setup): Promise<Row[]> {
  const roundTripMs = 800;
  const shape = { count: 1, roundTripMs, congestion, flags: ['--memory-bytes', '2GiB'] };
  const bytesPerSecond = await onPair(shape, (pair) => measureSteadyRate(pair, scaled(165) * roundTripMs));
  const what = `data in each round trip, from one server to another, with ${congestion.toUpperCase()}`;
  return [{ what, ours: (bytesPerSecond * roundTripMs) / 1000, unit: 'bytes', goal: ['>=', 48 * MiB] }];
}

/** MinIO has no fleets, so the goal is half the cost of the version in which all blocks passed through main threads. */
async function fleet({ scaled, baseline }: Setup): Promise<Row[]> {
  const scenario = { blocks: scaled(128), blockBytes: 8 * MiB, edges: 2, isFleet: true, bytesPerSecond: Infinity };
  const load = (version: { root?: string }) => loadOnMachines(scenario, { ...version, flags: dataThreads });
  const { cpuSeconds, mainThreadSeconds } = await load({});
  const before = baseline === undefined ? undefined : await load({ root: `${resolve(baseline)}/` });
  const ours = (cpuSeconds * 1e9) / (scenario.blocks * scenario.blockBytes);
  return [
    { what: 'CPU time of a cold fleet of two, with its site', ours, unit: 'cost' },
    {
      what: "as a multiple of the baseline's",
      ours: before && cpuSeconds / before.cpuSeconds,
      unit: 'ratio',
      goal: ['<=', 0.5],
    },
    { what: 'share of the main threads', ours: mainThreadSeconds / cpuSeconds, unit: 'share', goal: ['<=', 0.2] },
  ];
}

/** The JIT compiler needs about 15,000 requests, so a smaller batch does not warm the servers up. */
async function small({ scaled }: Setup): Promise<Row[]> {
  const batch = { objects: scaled(4_000), bytes: smallBytes, clients: 32 };
  const rounds = await costsOfOneServer(batch, { ...batch, objects: scaled(15_000) });
  const medianOf = (field: keyof Costs) => medianOver(rounds, (costs) => costs[field]);
  const [upload, home, replica] = [medianOf('upload'), medianOf('home'), medianOf('replica')];
  return [
    { what: `an object of ${smallBytes / KiB} KiB: CPU time of its PUT`, ours: upload, unit: 'microseconds' },
    { what: 'what replication adds in the home', ours: home, unit: 'microseconds' },
    { what: 'what it adds in the replica', ours: replica, unit: 'microseconds' },
    { what: 'both, as a multiple of the PUT', ours: (home + replica) / upload, unit: 'ratio', goal: ['<=', 1] },
  ];
}
