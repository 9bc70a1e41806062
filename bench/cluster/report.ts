/** The tables of the cluster benchmark. */
import { MiB } from '../../src/base/units.ts';
import { formatFixed, formatWhole, median, medianOf } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import type { ClusterSample } from './compare.ts';
import type { IdleRow } from './idle.ts';
import type { CatalogWork } from './meters.ts';
import type { ScalingRow } from './scaling.ts';

const scalingGoal = 0.9;

export function scalingTable(rows: readonly ScalingRow[]): string {
  const titles = [
    '',
    'throughput',
    'limit',
    'share',
    '',
    'traffic / needed',
    'p99',
    'CPU',
    'peak RSS of a node',
    'failed',
  ];
  const cells = (row: ScalingRow) => [
    `${row.nodes} nodes ${row.operation} ${row.objectBytes / MiB} MiB c${row.nodes * row.connectionsPerNode}`,
    `${formatFixed(row.megabytesPerSecond, 1)} MB/s = ${formatFixed(row.links, 2)} L`,
    `${formatFixed(row.limitLinks, 2)} L`,
    formatFixed(row.links / row.limitLinks, 2),
    row.links / row.limitLinks >= scalingGoal ? 'met' : '**not met**',
    formatFixed(row.traffic, 2),
    row.p99Ms === null ? '-' : `${formatFixed(row.p99Ms / 1000, 1)} s`,
    `${formatFixed(row.cpuSecondsPerGB, 1)} s/GB`,
    `${formatWhole(row.peakRssMiBPerNode)} MiB`,
    String(row.failed),
  ];
  return markdownTable(titles, rows.map(cells));
}

/** What one request costs Copyset. Every value is the median of the repeats. */
export type RequestCost = {
  readonly workload: string;
  readonly nodesCpuSeconds: number;
  readonly catalog: CatalogWork;
};

export function requestCosts(samples: readonly ClusterSample[]): RequestCost[] {
  const ours = samples.filter(({ catalog }) => catalog !== undefined);
  return [...Map.groupBy(ours, ({ workload }) => workload.name)].map(([workload, cell]) => {
    const of = (field: keyof CatalogWork) => medianOf(cell.map(({ catalog }) => catalog?.[field]));
    const catalog = { cpuSeconds: of('cpuSeconds') ?? 0, calls: of('calls'), reads: of('reads'), writes: of('writes') };
    const cpuSeconds = median(cell.map((sample) => sample.cpuSeconds / sample.outcome.requests));
    return { workload, nodesCpuSeconds: cpuSeconds - catalog.cpuSeconds, catalog };
  });
}

const catalogTitles = ['CPU of the catalog', 'calls of the catalog', 'its reads', 'its writes'];

function catalogCells({ cpuSeconds, calls, reads, writes }: CatalogWork): string[] {
  return [microseconds(cpuSeconds), ...[calls, reads, writes].map((count) => formatFixed(count, 2))];
}

function microseconds(seconds: number): string {
  return `${formatWhole(seconds * 1e6)} us`;
}

export function requestCostTable(costs: readonly RequestCost[]): string {
  const rows = costs.map((cost) => [cost.workload, microseconds(cost.nodesCpuSeconds), ...catalogCells(cost.catalog)]);
  return markdownTable(['one request, or page of 1,000 keys', 'CPU of the nodes', ...catalogTitles], rows);
}

export function idleTable(rows: readonly IdleRow[]): string {
  const own = ['one idle node, in a second', 'CPU', 'bytes sent', 'calls from other nodes'];
  const titles = [...own, ...catalogTitles, 'connections per peer', 'RSS'];
  const cells = (row: IdleRow) => [
    ...[
      `of ${row.nodes} nodes`,
      microseconds(row.cpuSeconds),
      formatWhole(row.sentBytes),
      formatFixed(row.peerCalls, 1),
    ],
    ...[...catalogCells(row.catalog), String(row.connectionsPerPeer), `${formatWhole(row.rssMiB)} MiB`],
  ];
  return markdownTable(titles, rows.map(cells));
}
