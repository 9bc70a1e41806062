/** Line charts for slides, as SVG files. */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';

export type Chart = {
  readonly file: string;
  readonly title: string;
  /** Labels of the axes, with units: `Delay between nodes (ms)`. */
  readonly x: string;
  readonly y: string;
  readonly logX?: boolean;
  readonly yAxis?: YAxis;
  readonly lines: readonly Line[];
  /** Marks the chosen point with a dot and this name. */
  readonly chosen?: { readonly name: string; readonly point: Point } | undefined;
  /** A horizontal line with a name. */
  readonly limit?: { readonly name: string; readonly y: number } | undefined;
};

/** A logarithmic axis with these ticks, which are also its range. */
type YAxis = { readonly ticks: readonly (readonly [value: number, text: string])[] };
export type Line = { readonly name: string; readonly points: readonly Point[] };
type Point = readonly [x: number, y: number];

/** Returns the paths of the written files. */
export async function writeCharts(charts: readonly Chart[], directory: string): Promise<string[]> {
  await mkdir(directory, { recursive: true });
  return Promise.all(
    charts.map(async (chart) => {
      const path = join(directory, `${chart.file}.svg`);
      await writeFile(path, svgOf(chart));
      return path;
    }),
  );
}

const height = 540;
const margins = { marginTop: 90, marginLeft: 90, marginRight: 190, marginBottom: 60 };

function svgOf(chart: Chart): string {
  const { document } = parseHTML('<html></html>');
  const { lines, limit, chosen } = chart;
  const points = lines.flatMap((line) => line.points.map(([x, y]) => ({ x, y, name: line.name })));
  const svg = Plot.plot({
    document,
    width: 960,
    height,
    ...margins,
    style: { fontSize: '17px', background: 'white', color: '#1f2937' },
    x: { label: chart.x, labelArrow: 'none', labelAnchor: 'center', ticks: 6, type: chart.logX ? 'log' : 'linear' },
    y: { label: null, grid: true, ...yScaleOf(chart) },
    color: { scheme: 'observable10' },
    marks: [
      heading(chart.title, { dy: -80, fontSize: 22, fontWeight: 'bold' }),
      heading(chart.y, { dy: -48, fontSize: 17 }),
      ...ticksOf(chart),
      Plot.lineY(points, { x: 'x', y: 'y', stroke: 'name', strokeWidth: 3, clip: true }),
      ...namesOf(chart),
      ...(limit === undefined
        ? []
        : [
            Plot.ruleY([limit.y], { strokeDasharray: '6 4', stroke: '#b91c1c' }),
            Plot.text([limit.name], { frameAnchor: 'left', y: limit.y, dy: -12, dx: 8, fill: '#b91c1c' }),
          ]),
      ...(chosen === undefined
        ? []
        : [
            Plot.dot([chosen.point], { r: 8, fill: '#1f2937' }),
            Plot.text([chosen.point], { text: [chosen.name], textAnchor: 'start', dx: 8, dy: 22, fontWeight: 'bold' }),
          ]),
    ],
  });
  svg.setAttribute('xmlns', 'http://www.w3.org/2000/svg');
  return `${svg.outerHTML}\n`;
}

function heading(text: string, options: Plot.TextOptions): Plot.Markish {
  return Plot.text([text], { frameAnchor: 'top-left', textAnchor: 'start', dx: -70, ...options });
}

function rangeOf({ yAxis, lines, limit }: Chart): [number, number] {
  const values = yAxis?.ticks.map(([value]) => value) ?? lines.flatMap(({ points }) => points.map(([, y]) => y));
  const all = limit === undefined ? values : [...values, limit.y];
  return [yAxis === undefined ? 0 : Math.min(...all), Math.max(...all)];
}

function yScaleOf(chart: Chart): Plot.ScaleOptions {
  const domain = rangeOf(chart);
  return chart.yAxis === undefined
    ? { domain, ticks: 6, nice: true }
    : { domain, type: 'log', axis: null, grid: false };
}

function ticksOf({ yAxis }: Chart): Plot.Markish[] {
  if (yAxis === undefined) return [];
  const ticks = yAxis.ticks.map(([y, text]) => ({ y, text }));
  return [
    Plot.ruleY(ticks, { y: 'y', strokeOpacity: 0.1 }),
    Plot.text(ticks, { y: 'y', text: 'text', frameAnchor: 'left', textAnchor: 'end', dx: -10 }),
  ];
}

const lineSpacing = 20;

/** Names at the ends of the lines, moved apart so that they do not overlap. */
function namesOf(chart: Chart): Plot.Markish[] {
  const [lowest] = rangeOf(chart);
  const [least, most] = rangeOf(chart).map((value) => (chart.yAxis ? Math.log(value) : value)) as [number, number];
  const pixels = height - margins.marginTop - margins.marginBottom;
  const ends = chart.lines.map(({ name, points }) => {
    const [x, y] = points.findLast((point) => point[1] >= lowest) ?? [0, lowest];
    return { x, y, name, at: (pixels * (most - (chart.yAxis ? Math.log(y) : y))) / (most - least) };
  });
  let free = Number.NEGATIVE_INFINITY;
  return ends
    .toSorted((left, right) => left.at - right.at)
    .map(({ at, ...end }) => {
      const place = Math.max(at, free);
      free = place + lineSpacing;
      return Plot.text([end], {
        x: 'x',
        y: 'y',
        text: 'name',
        fill: 'name',
        textAnchor: 'start',
        dx: 10,
        dy: place - at,
      });
    });
}
