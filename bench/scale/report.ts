/** The tables and the chart of how each count grows with the site. */
import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';
import { type Channel, type Count, sumOf } from '../../test/simulation/nodes/meter.ts';
import { formatFixed, formatWhole } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { type Counts, type Result, type Results, type Scenario, scenarios } from './results.ts';

type Measure = {
  readonly name: string;
  readonly of: (counts: Counts) => number;
  /** Set if the number is not a sum over all nodes. */
  readonly isOfOneNode?: boolean;
};

const titles: Record<Scenario, string> = {
  start: 'all nodes start',
  idle: 'idle',
  writes: 'under writes',
  node: 'a node is lost',
  rack: 'a rack is lost',
};

function total(field: keyof Count, ...channels: readonly Channel[]): Measure['of'] {
  return ({ kinds }) => sumOf(Object.values(kinds).filter(({ channel }) => channels.includes(channel)))[field];
}

const calls: Measure = { name: 'calls to nodes', of: total('calls', 'node') };
const cpu: Measure = { name: 'CPU ms', of: ({ cpuMs }) => cpuMs };
const conflicts: Measure = { name: 'conflicts', of: total('conflicts', 'commit') };
const others: readonly Measure[] = [
  { name: 'catalog reads', of: total('calls', 'read') },
  { name: 'entries read', of: total('entries', 'read') },
  { name: 'commits', of: total('calls', 'commit') },
  conflicts,
  { name: 'kB to nodes', of: (counts) => total('bytes', 'node')(counts) / 1000 },
  { name: 'kB of catalog', of: (counts) => total('bytes', 'read', 'commit')(counts) / 1000 },
  cpu,
];
const busiest: Measure = { name: 'all calls of the busiest node', of: (all) => all.ofBusiestNode, isOfOneNode: true };

/** A kind of call gets its own row if it is at least this share of the calls at some size. */
const minShare = 0.05;
/** The real site's counts should differ from the simulation's by at most this fraction. */
const tolerance = 0.25;

function isSteady(scenario: Scenario): boolean {
  return scenario === 'idle' || scenario === 'writes';
}

/** The number for one node, and per second unless the scenario ends by itself. */
function perNode(measure: Measure, { nodes, scenario, counts }: Result): number | undefined {
  if (counts === undefined) return undefined;
  return measure.of(counts) / (measure.isOfOneNode ? 1 : nodes) / (isSteady(scenario) ? counts.seconds : 1);
}

function format(value = 0): string {
  return value === 0 || value >= 100 ? formatWhole(value) : formatFixed(value, value < 1 ? 2 : 1);
}

function measuresOf(results: readonly Result[]): Measure[] {
  const common = results.flatMap(({ counts }) =>
    Object.entries(counts?.kinds ?? {}).flatMap(([kind, count]) =>
      counts && count.channel === 'node' && count.calls >= minShare * calls.of(counts) ? kind : [],
    ),
  );
  const ofKind = (kind: string): Measure => ({ name: `of these, ${kind}`, of: ({ kinds }) => kinds[kind]?.calls ?? 0 });
  return [calls, ...[...new Set(common)].toSorted().map(ofKind), ...others];
}

function headingOf(scenario: Scenario): string {
  return `${titles[scenario]}, per node${isSteady(scenario) ? ' and second' : ''}`;
}

/** One table for each scenario, with a column for each size. */
export function scaleTables(results: Results): string {
  const tables = scenarios.flatMap((scenario) => {
    const columns = results
      .filter((result) => result.scenario === scenario)
      .toSorted((left, right) => left.nodes - right.nodes);
    if (columns.length === 0) return [];
    const seconds = columns.map(({ counts }) => (counts ? formatFixed(counts.seconds, 1) : 'did not finish'));
    const rows = [...measuresOf(columns), busiest].map((measure) => [
      measure.name,
      ...columns.map((result) => (result.counts ? format(perNode(measure, result)) : '')),
    ]);
    const heads = columns.map(({ nodes }) => `${nodes} nodes`);
    return markdownTable([headingOf(scenario), ...heads], [['simulated seconds', ...seconds], ...rows]);
  });
  return tables.join('\n\n');
}

/** Compares a real site with the simulation of the same size. */
export function ratioTable(real: Result, simulated: Result): string {
  const rows = measuresOf([real, simulated]).map((measure) => {
    const [actual = 0, expected = 0] = [perNode(measure, real), perNode(measure, simulated)];
    // The simulation has no sockets, and conflicts and some kinds of calls are too rare for a ratio.
    const isJudged = [calls, ...others].includes(measure) && measure !== cpu && measure !== conflicts;
    const verdict = Math.abs(actual - expected) <= tolerance * expected ? 'met' : '**not met**';
    const ratio = expected === 0 ? '' : formatFixed(actual / expected, 2);
    return [measure.name, format(actual), format(expected), ratio, isJudged ? verdict : ''];
  });
  const heading = `${real.nodes} nodes ${headingOf(real.scenario)}`;
  return markdownTable([heading, 'real', 'simulated', 'ratio', 'within a quarter'], rows);
}

/** Returns an SVG file with one small chart for each scenario and count. A flat curve means that a count scales. */
export function scaleChart(results: Results): string {
  const measures = [calls, ...others];
  // A logarithmic scale cannot show zero. Such a point is kept without a value, so that its chart keeps its axes.
  const points = results.flatMap((result) =>
    measures.map((measure) => {
      const value = perNode(measure, result) || undefined;
      return { ...result, scenario: titles[result.scenario], measure: measure.name, value };
    }),
  );
  const place = { fx: 'scenario', fy: 'measure', x: 'nodes', y: 'value', stroke: '#1d4ed8' };
  const ticks = [0.1, 1, 10, 100, 1_000, 10_000, 100_000];
  const shown = [...ticks, ...points.flatMap(({ value }) => value ?? [])];
  const svg = Plot.plot({
    document: parseHTML('<html></html>').document,
    width: 1000,
    height: 1300,
    marginTop: 56,
    marginLeft: 64,
    marginRight: 110,
    marginBottom: 44,
    style: { fontSize: '12px', background: 'white', color: '#1f2937' },
    fx: { label: null, domain: scenarios.map((scenario) => titles[scenario]), padding: 0.08 },
    fy: { label: null, domain: measures.map(({ name }) => name), padding: 0.08 },
    x: { type: 'log', ticks: [...new Set(results.map(({ nodes }) => nodes))], tickFormat: String, inset: 12 },
    y: {
      type: 'log',
      domain: [Math.min(...shown), Math.max(...shown)],
      ticks,
      tickFormat: formatTick,
      grid: true,
      inset: 6,
      label: 'per node, and per second while idle or under writes; zero is not drawn',
    },
    marks: [Plot.frame({ stroke: '#d1d5db' }), Plot.line(points, place), Plot.dot(points, { ...place, r: 2 })],
  });
  svg.setAttribute('xmlns', 'http://www.w3.org/2000/svg');
  return `${svg.outerHTML}\n`;
}

function formatTick(value: number): string {
  return value < 1 ? String(value) : formatWhole(value);
}
