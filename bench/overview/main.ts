/**
 * Draws the chart and writes the table with which docs/benchmarks.md begins: `npm run bench -- overview`. It measures
 * nothing, but reads what the benchmarks `peers` and `cluster` have saved with `--write`.
 */
import { readFile, writeFile } from 'node:fs/promises';
import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';
import { formatFixed, formatWhole } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import type { PeerRow, SummaryRow } from '../peers/report.ts';
import { replaceSection } from '../results-file.ts';
import { tlsPrefix } from '../run/workload.ts';

/** The workloads to show, by the beginning of their names. The others are variants of these. */
const workloads = {
  'GET from the disk': /^GET \d+ MiB from the disk c4/,
  'GET 64 MiB': /^GET 64 MiB c/,
  'GET 1 MiB': /^GET 1 MiB c/,
  'GET 4 KiB': /^GET 4 KiB c/,
  'PUT 64 MiB': /^PUT 64 MiB c/,
  'PUT 1 MiB': /^PUT 1 MiB c/,
  'PUT 4 KiB': /^PUT 4 KiB c/,
  LIST: /^LIST/,
};

/** Differences below this are noise on the machines that we measure on. */
const noise = 1.15;
const colors = { ahead: '#15803d', level: '#6b7280', behind: '#b91c1c' };

type Bar = { setting: string; workload: string; ratio: number; ours: PeerRow; best: PeerRow };

const inDocs = (name: string) => new URL(`../../docs/${name}`, import.meta.url);
const readJson = async <T>(name: string) => JSON.parse(await readFile(inDocs(name), 'utf8')) as T;

/** `prefix` is `tlsPrefix` for the results with TLS, and empty for the others. */
function barsOf(setting: string, summary: readonly SummaryRow[], prefix: string): Bar[] {
  return Object.entries(workloads).flatMap(([workload, pattern]) => {
    const isWanted = (name: string) => name.startsWith(prefix) && pattern.test(name.slice(prefix.length));
    const { ours, best } = summary.find((row) => isWanted(row.workload)) ?? {};
    return ours?.ofBestPeer && best ? { setting, workload, ratio: ours.ofBestPeer, ours, best } : [];
  });
}

function workloadsIn(bars: readonly Bar[]): string[] {
  return Object.keys(workloads).filter((workload) => bars.some((bar) => bar.workload === workload));
}

function nameOf({ server }: PeerRow): string {
  return server.replace(/ v?\d[\w.-]*/, '');
}

function colorOf({ ratio }: Bar): string {
  if (ratio >= noise) return colors.ahead;
  return ratio > 1 / noise ? colors.level : colors.behind;
}

function chartOf(bars: readonly Bar[], settings: readonly string[]): string {
  const ratios = bars.map(({ ratio }) => ratio);
  const domain = [Math.min(0.25, ...ratios) / 1.2, Math.max(4, ...ratios) * 1.2] as const;
  const place = { fx: 'setting', y: 'workload' };
  const label = (bar: Bar) => `${bar.ratio.toFixed(bar.ratio < 10 ? 2 : 0)} × ${nameOf(bar.best)}`;
  const [ahead, behind] = [bars.filter(({ ratio }) => ratio >= 1), bars.filter(({ ratio }) => ratio < 1)];
  const svg = Plot.plot({
    document: parseHTML('<html></html>').document,
    width: 960,
    height: 420,
    marginLeft: 150,
    marginTop: 44,
    marginBottom: 56,
    style: { fontSize: '15px', background: 'white', color: '#1f2937' },
    fx: { label: null, domain: settings },
    y: { label: null, domain: workloadsIn(bars), tickSize: 0, padding: 0.25 },
    x: {
      type: 'log',
      domain,
      grid: true,
      labelAnchor: 'center',
      labelArrow: 'none',
      tickFormat: String,
      ticks: [0.125, 0.25, 0.5, 1, 2, 4, 8, 16, 32].filter((tick) => tick >= domain[0] && tick <= domain[1]),
      label: "Copyset's throughput with TLS, as a multiple of the fastest other store's",
    },
    marks: [
      Plot.barX(bars, { ...place, x1: 1, x2: 'ratio', fill: colorOf }),
      Plot.ruleX([1]),
      // Each label is on the empty side of its bar.
      Plot.text(ahead, { ...place, x: 1, text: label, textAnchor: 'end', dx: -6, fontSize: 13 }),
      Plot.text(behind, { ...place, x: 1, text: label, textAnchor: 'start', dx: 6, fontSize: 13 }),
    ],
  });
  svg.setAttribute('xmlns', 'http://www.w3.org/2000/svg');
  return `${svg.outerHTML}\n`;
}

function cellsOf(bar: Bar | undefined): string[] {
  if (bar === undefined) return ['', '', ''];
  const { ours, best, ratio } = bar;
  const rate = `${formatWhole(ours.throughput)} ${ours.unit}`.replace(' requests/', '/');
  return [rate, `${formatWhole(best.throughput)} (${nameOf(best)})`, formatFixed(ratio, 2)];
}

type Summarized = { readonly summary: readonly SummaryRow[] };
const summaries = {
  'one server, one copy': (await readJson<Summarized>('benchmarks-peers.json')).summary,
  'three nodes, three copies': (await readJson<{ clusters: Summarized }>('benchmarks-cluster.json')).clusters.summary,
};
const settings = Object.keys(summaries);
const allBars = (prefix: string) =>
  Object.entries(summaries).flatMap(([setting, summary]) => barsOf(setting, summary, prefix));

function tableOf(title: string, bars: readonly Bar[]): string {
  const rows = workloadsIn(bars).map((workload) => {
    const inRow = bars.filter((bar) => bar.workload === workload);
    return [workload, ...settings.flatMap((setting) => cellsOf(inRow.find((bar) => bar.setting === setting)))];
  });
  return markdownTable([title, ...settings.flatMap((each) => [each, 'best other', 'ratio'])], rows);
}

const [withTls, withoutTls] = [allBars(tlsPrefix), allBars('')];
await writeFile(inDocs('benchmarks.svg'), chartOf(withTls, settings));
await replaceSection('overview', `${tableOf('with TLS', withTls)}\n\n${tableOf('without TLS', withoutTls)}`);
