/**
 * Draws the charts of the README and of docs/benchmarks.md: `npm run bench -- overview`. It measures nothing, but reads
 * what the benchmarks `peers`, `cluster`, `transfers` and `sites` have saved with `--write`.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { formatFixed, formatWhole } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import type { PeerRow, SummaryRow } from '../peers/report.ts';
import { replaceSection } from '../results-file.ts';
import { tlsPrefix } from '../run/workload.ts';
import { barsBesideMinio } from './beside-minio.ts';
import { chartOf } from './chart.ts';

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
const labeled = withTls.map((bar) => ({ ...bar, label: `${bar.ratio.toFixed(2)} × ${nameOf(bar.best)}` }));
const axis = "Copyset's throughput with TLS, as a multiple of the fastest other store's";
await writeFile(inDocs('benchmarks.svg'), chartOf(labeled, axis, 150));
const minioAxis = "MinIO's time divided by Copyset's. Copyset is better above 1.";
await writeFile(inDocs('beside-minio.svg'), chartOf(await barsBesideMinio(), minioAxis, 370));
await replaceSection('overview', `${tableOf('with TLS', withTls)}\n\n${tableOf('without TLS', withoutTls)}`);
