/** The charts of `plan` (disk usage over time) and of `plan model` (the effect of one parameter at a time). */

import { MiB } from '../src/base/units.ts';
import { fillOf, serversOf } from './capacity.ts';
import { behaviorOf, type Compared, type Comparison, type Parameters } from './model/comparison.ts';
import { range } from './model/math.ts';
import type { Mode } from './model/protocols.ts';
import type { Plan } from './plan.ts';
import type { Chart, Line } from './plots.ts';
import { printRedundancy } from './redundancy.ts';
import { daySec, monthSec, plural, printShare, yearSec } from './units.ts';

/** The fullest disk of the first site; at the limit there is no space to restore what a failure destroys. */
export function fillChart({ design, limits }: Plan): Chart {
  const [site] = design.sites;
  const { data, growth, period } = site.values;
  const { fullAtData } = fillOf(site, design.redundancy, 'disk');
  const percentAfter = (sec: number) => (100 * (data + growth * sec)) / fullAtData;
  const full = limits.find(({ what }) => what === 'Disk space')?.reachedInSec ?? Number.POSITIVE_INFINITY;
  const months = range(Math.ceil((2 * period) / monthSec) + 1);
  const atEnd = percentAfter(period);
  return {
    file: 'fill',
    title: `How full the disks of ${plural(serversOf(site), 'server')} get`,
    x: 'Months from now',
    y: 'Used space of the fullest disk (%)',
    lines: [
      {
        name: printRedundancy(design.redundancy),
        points: months.map((month) => [month, percentAfter(month * monthSec)] as const),
      },
    ],
    limit: Number.isFinite(full) ? { name: 'limit', y: percentAfter(full) } : undefined,
    chosen: { name: printShare(atEnd / 100), point: [period / monthSec, atEnd] },
  };
}

/** Few enough to tell apart; the chosen protocol comes first. */
const drawn: readonly Mode[] = ['raft', 'chain', 'primary-async'];

type Sweep = Omit<Chart, 'lines' | 'chosen'> & {
  /** In the parameter's own unit; `unit` of them are 1 on the axis. */
  readonly values: readonly number[];
  readonly unit?: number;
  readonly of: (each: Compared) => number;
};

const downtime = {
  y: 'Time in a year in which some data cannot be written',
  yAxis: {
    ticks: [
      [1e-3, '1 ms'],
      [1, '1 s'],
      [60, '1 min'],
      [3600, '1 h'],
      [daySec, '1 day'],
      [30 * daySec, '1 month'],
    ],
  },
  of: ({ writeUnavailability }: Compared) => writeUnavailability * yearSec,
} as const;

const sweeps: Readonly<Record<'N' | 'M' | 'D' | 'B' | 'R', Sweep>> = {
  N: {
    file: 'nodes',
    title: 'With more nodes, more often one of them is missing',
    x: 'Nodes N',
    values: range(13).map((step) => 3 + step),
    ...downtime,
  },
  M: {
    file: 'replicas',
    title: 'Two more replicas make writes available more often',
    x: 'Replicas M',
    values: [1, 2, 3, 4, 5, 6, 7],
    ...downtime,
  },
  D: {
    file: 'delay',
    title: 'Writes wait for messages between replicas',
    x: 'Delay between nodes D (ms, one way)',
    y: 'Write of 64 MB (ms)',
    values: range(11).map((step) => step * 0.01),
    unit: 1e-3,
    of: ({ writeSec }) => 1000 * writeSec,
  },
  B: {
    file: 'block-size',
    title: 'Small blocks cost time',
    x: 'Block size B (MiB)',
    y: 'Write of 64 MB (ms)',
    values: range(9).map((power) => (2 ** power * MiB) / 4),
    unit: MiB,
    of: ({ writeSec }) => 1000 * writeSec,
    logX: true,
  },
  R: {
    file: 'cache',
    title: 'A slow cache slows every read that it answers',
    x: 'Cache latency R (ms)',
    y: 'Mean read of 64 MB (ms)',
    values: range(11).map((step) => step * 0.01),
    unit: 1e-3,
    of: ({ readSec }) => 1000 * readSec,
  },
};

export function modelCharts({ parameters, chosen }: Comparison): Chart[] {
  const modes = [...new Set([...(chosen === null ? [] : [chosen as Mode]), ...drawn])].slice(0, 4);
  return (Object.keys(sweeps) as (keyof typeof sweeps)[]).map((name) => {
    const { values, unit = 1, of, ...labels } = sweeps[name];
    const pointOf = (mode: Mode, value: number) =>
      [value / unit, of(behaviorOf(mode, withValue(parameters, name, value)))] as const;
    const possible = values.filter((value) => (name === 'N' ? value >= parameters.M : true));
    const lines = modes.map((mode) => ({ name: mode, points: possible.map((value) => pointOf(mode, value)) }));
    return {
      ...labels,
      lines: withoutTwins(lines),
      chosen: chosen === null ? undefined : { name: `${name} now`, point: pointOf(chosen as Mode, parameters[name]) },
    };
  });
}

/** Lines that cover each other become one with both names. */
function withoutTwins(lines: readonly Line[]): Line[] {
  const twins = Map.groupBy(lines, ({ points }) => points.map(([, y]) => y.toPrecision(6)).join());
  return [...twins.values()].map((group) => ({
    name: group.map(({ name }) => name).join(', '),
    points: group[0]?.points ?? [],
  }));
}

/** More nodes, or nodes for more replicas, are as good as the first one. */
function withValue(parameters: Parameters, name: keyof typeof sweeps, value: number): Parameters {
  const changed = { ...parameters, [name]: value };
  const N = Math.max(changed.N, changed.M);
  return { ...changed, N, P: range(N).map((node) => parameters.P[node] ?? parameters.P[0] ?? 1) };
}
