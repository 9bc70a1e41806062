/** Prints the results: a table each for large transfers, small requests and idle stores. */

import { formatFixed, formatRatios, formatWhole, median, medianOf } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import type { Sample } from './measure.ts';
import type { Row } from './rows.ts';

export const ownName = 'Copyset';
export const peerName = 'MinIO';

/** The samples of each contender are in the order of the rounds. */
export type Result = { readonly row: Row; readonly samples: Readonly<Record<string, readonly Sample[]>> };

const ratioColumn = 'times MinIO per core';
const largeColumns = ['CPU s/GB', ratioColumn, 'goal', 'main thread', 'catalog calls per part', 'peak MiB', 'GB/s'];
const smallColumns = ['CPU us/request', ratioColumn, 'main thread', 'peak MiB', 'requests/s', 'p99 ms'];
const idleColumns = ['share of a core', 'catalog calls per second', 'peak MiB'];
const columnsOf = { bytes: largeColumns, requests: smallColumns, latency: smallColumns, seconds: idleColumns };

export function tablesOf(results: readonly Result[]): string {
  const tables = [...Map.groupBy(results, ({ row }) => columnsOf[row.work.kind])];
  return tables
    .map(([columns, some]) => markdownTable(['workload', 'server', ...columns], some.flatMap(linesOf)))
    .join('\n\n');
}

export function linesOf({ row, samples }: Result): string[][] {
  const costsOf = (some: readonly Sample[]) => some.map(({ cpuSeconds, amount }) => cpuSeconds / amount);
  const peer = samples[peerName];
  return Object.entries(samples).map(([name, own], at) => {
    const labels = [at === 0 ? row.title : '', name];
    const cost = median(costsOf(own));
    const ratio = peer === undefined || name === peerName ? '' : formatRatios(costsOf(peer), costsOf(own));
    const share = medianOf(own.map(({ mainSeconds, cpuSeconds }) => mainSeconds && mainSeconds / cpuSeconds));
    const main = share === undefined ? '' : `${formatWhole(100 * share)} %`;
    const peak = formatWhole(Math.max(...own.map(({ peakRssMiB }) => peakRssMiB)));
    const rate = median(own.map(({ amount, seconds }) => amount / seconds));
    const callsPer = (unit: 'parts' | 'seconds') =>
      formatFixed(medianOf(own.map((sample) => sample.catalogCalls && sample.catalogCalls / (sample[unit] ?? 1))), 1);
    if (row.work.kind === 'seconds') return [...labels, `${formatFixed(100 * cost, 1)} %`, callsPer('seconds'), peak];
    if (row.work.kind === 'bytes') {
      const goal = name === ownName ? (row.goal?.toFixed(2) ?? '') : '';
      return [
        ...labels,
        formatFixed(cost * 1e9, 2),
        ratio,
        goal,
        main,
        callsPer('parts'),
        peak,
        formatFixed(rate / 1e9, 2),
      ];
    }
    const cpu = row.work.kind === 'latency' ? ['', '', ''] : [formatWhole(cost * 1e6), ratio, main];
    return [...labels, ...cpu, peak, formatWhole(rate), formatFixed(medianOf(own.map(({ p99Ms }) => p99Ms)), 1)];
  });
}
