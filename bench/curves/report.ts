/** The table and the chart of throughput against the number of clients. */
import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';
import { markdownTable } from '../../tools/docs/table.ts';
import { cellRow } from '../run/cell-rows.ts';
import type { Sample } from '../run/cells.ts';
import { formatFixed, formatWhole } from '../statistics.ts';

export type Point = {
  readonly setting: string;
  readonly workload: string;
  readonly clients: number;
  readonly throughput: number;
  readonly unit: string;
  /** The throughput as a fraction of the highest one of its curve. */
  readonly ofPeak: number;
  readonly failed: number;
};

export function pointsOf(setting: string, samples: readonly Sample[]): Point[] {
  const curves = Map.groupBy(samples, ({ workload }) => workload.name.replace(/ c\d+$/, ''));
  return [...curves].flatMap(([workload, curve]) => {
    const cells = [...Map.groupBy(curve, (sample) => sample.workload.connections)];
    const rows = cells.map(([clients, cell]) => ({ clients, ...cellRow(cell) }));
    const peak = Math.max(...rows.map(({ throughput }) => throughput));
    return rows.map(({ clients, throughput, unit, failed }) => ({
      setting,
      workload,
      clients,
      throughput,
      unit,
      ofPeak: throughput / peak,
      failed: Object.values(failed).reduce((sum, count) => sum + count, 0),
    }));
  });
}

export function curveTable(points: readonly Point[]): string {
  const counts = clientCounts(points);
  const curves = Map.groupBy(points, ({ setting, workload, unit }) => `${setting}, ${workload}, ${unit}`);
  const rows = [...curves].map(([title, curve]) => [
    title,
    ...counts.map((count) => cellOf(curve.find(({ clients }) => clients === count))),
    formatFixed(curve.at(-1)?.ofPeak, 2),
  ]);
  return markdownTable(['clients', ...counts.map(String), 'last / highest'], rows);
}

function clientCounts(points: readonly Point[]): number[] {
  return [...new Set(points.map(({ clients }) => clients))].toSorted((left, right) => left - right);
}

function cellOf(point: Point | undefined): string {
  if (point === undefined) return '';
  return `${formatWhole(point.throughput)}${point.failed > 0 ? ` (${point.failed} failed)` : ''}`;
}

/** Returns an SVG file with one small chart for each curve. */
export function curveChart(points: readonly Point[]): string {
  const inOrder = (field: 'setting' | 'workload') => [...new Set(points.map((point) => point[field]))];
  const svg = Plot.plot({
    document: parseHTML('<html></html>').document,
    width: 1000,
    height: 380,
    marginTop: 50,
    marginRight: 90,
    marginBottom: 44,
    style: { fontSize: '13px', background: 'white', color: '#1f2937' },
    fx: { label: null, domain: inOrder('workload'), padding: 0.2 },
    fy: { label: null, domain: inOrder('setting'), padding: 0.2 },
    x: { type: 'log', ticks: [1, 16, 256], tickFormat: String, label: 'clients', labelAnchor: 'center' },
    y: { domain: [0, 1], ticks: 2, grid: true, label: 'fraction of the highest throughput' },
    marks: [
      Plot.line(points, { fx: 'workload', fy: 'setting', x: 'clients', y: 'ofPeak', stroke: '#1d4ed8', marker: true }),
    ],
  });
  svg.setAttribute('xmlns', 'http://www.w3.org/2000/svg');
  return `${svg.outerHTML}\n`;
}
