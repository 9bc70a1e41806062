/** Compares each server with the fastest peer of each workload. Ratios are computed within a repeat. */

import { formatFixed, formatWhole, median, medianOf } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { type CellRow, cellRow, cellsIn, cellTable } from '../run/cell-rows.ts';
import type { Sample } from '../run/cells.ts';
import { rateOf } from '../run/figures.ts';

export type PeerRow = CellRow & {
  /** Throughput as a fraction of the fastest peer's; undefined without peers. */
  readonly ofBestPeer: number | undefined;
};

/** In the order of `servers`. */
export function peerRows(samples: readonly Sample[], servers: readonly string[]): readonly PeerRow[] {
  return cellsIn(samples, servers).map((cell) => {
    const best = fastest(
      samples.filter(({ workload }) => workload.name === cell[0]?.workload.name),
      'peer',
    );
    return { ...cellRow(cell), ofBestPeer: medianOf(cell.map((sample) => ratio(sample, best))) };
  });
}

/** The samples of the server in this role with the highest median; empty if none succeeded. */
function fastest(samples: readonly Sample[], role: Sample['role']): readonly Sample[] {
  const peers = Object.values(
    Object.groupBy(
      samples.filter((sample) => sample.role === role),
      ({ server }) => server,
    ),
  );
  const able = peers.filter((group = []) => median(group.map(rateOf)) > 0);
  return able.toSorted((left = [], right = []) => median(right.map(rateOf)) - median(left.map(rateOf)))[0] ?? [];
}

function ratio(sample: Sample, best: readonly Sample[]): number | undefined {
  const beside = best.find(({ repeat }) => repeat === sample.repeat);
  return beside === undefined || rateOf(beside) === 0 ? undefined : rateOf(sample) / rateOf(beside);
}

export function peerTable(rows: readonly PeerRow[]): string {
  return cellTable(rows, [{ title: 'of best peer', cells: rows.map(({ ofBestPeer }) => formatFixed(ofBestPeer, 2)) }]);
}

/** The first server of ours next to the fastest peer in one workload. It has everything that a chart needs. */
export type SummaryRow = {
  readonly workload: string;
  readonly ours: PeerRow;
  readonly best: PeerRow | undefined;
  /** The fastest limit, such as fio, and our throughput as a fraction of it. */
  readonly limit: (PeerRow & { readonly oursOfIt: number | undefined }) | undefined;
};

export function summaryRows(samples: readonly Sample[], rows: readonly PeerRow[]): readonly SummaryRow[] {
  return [...Map.groupBy(samples, ({ workload }) => workload.name)].flatMap(([workload, all]) => {
    const rowOf = ([first]: readonly Sample[]) =>
      rows.find((row) => row.workload === workload && row.server === first?.server);
    const ours = rows.find((row) => row.workload === workload && all.some(isBy(row.server, 'ours')));
    if (ours === undefined) return [];
    const limits = fastest(all, 'limit');
    const oursOfIt = medianOf(all.filter(isBy(ours.server, 'ours')).map((sample) => ratio(sample, limits)));
    const limit = rowOf(limits);
    return { workload, ours, best: rowOf(fastest(all, 'peer')), limit: limit && { ...limit, oursOfIt } };
  });
}

function isBy(server: string, role: Sample['role']): (sample: Sample) => boolean {
  return (sample) => sample.server === server && sample.role === role;
}

export function summaryTable(rows: readonly SummaryRow[]): string {
  const rate = ({ throughput, unit }: PeerRow) => `${formatWhole(throughput)} ${unit}`;
  const lines = rows.map(({ workload, ours, best, limit }) => [
    workload,
    rate(ours),
    best === undefined ? '-' : `${best.server}: ${rate(best)}`,
    formatFixed(ours.ofBestPeer, 2),
    limit === undefined ? '' : `${formatFixed(limit.oursOfIt, 2)} of ${limit.server}`,
  ]);
  return markdownTable(['workload', 'Copyset', 'best other store', 'ratio', 'of the limit'], lines);
}
