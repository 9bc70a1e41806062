/** Decides whether a measure keeps getting worse in the second half of the long run. It does no I/O. */
import { percentile } from '../../support/statistics.ts';

type Measure = {
  readonly title: string;
  /** The share by which the measure may get worse. Without one, it is only plotted. */
  readonly tolerance?: number;
  readonly isMoreBetter?: boolean;
};

const table = {
  memory: { title: 'Memory of the spared node, MiB', tolerance: 0.1 },
  descriptors: { title: 'Descriptors of the spared node', tolerance: 0.1 },
  catalog: { title: 'Used size of the catalog in etcd, MiB', tolerance: 0.04 },
  p99: { title: 'p99 of requests at the spared node, ms', tolerance: 0.5 },
  freeEast: { title: 'Free space of the cluster, %', tolerance: 0.07, isMoreBetter: true },
  freeWest: { title: 'Free space of the second site, %', tolerance: 0.07, isMoreBetter: true },
  served: { title: 'Successful requests per second', tolerance: 0.1, isMoreBetter: true },
  stored: { title: "Blocks on the cluster's disks, MiB" },
  filled: { title: "Use of the cluster's data disks before compaction, %" },
  systemDisk: { title: "Use of the spared node's system disk, MiB" },
  revision: { title: 'Commits to the catalog in etcd' },
  cpu: { title: 'Use of all cores, %' },
  testMemory: { title: 'Memory of the test itself, MiB' },
} satisfies Record<string, Measure>;

export type MeasureName = keyof typeof table;
export const measures: Readonly<Record<MeasureName, Measure>> = table;
export const measureNames = Object.keys(table) as MeasureName[];

/** A measure that could not be taken is missing or NaN. */
export type Sample = { readonly minute: number } & { readonly [Name in MeasureName]?: number | undefined };

type Third = { readonly from: number; readonly to: number; readonly level: number };
type Trend = { readonly thirds: readonly Third[]; readonly verdict: 'steady' | 'getting worse' | 'too few samples' };

const minSamples = 5;

/**
 * The level of each third is its better quartile, because faults and jobs cause peaks, while a leak also moves the
 * best values. A measure is getting worse if its last level is worse than the middle one, and worse than the first by
 * more than the tolerance. Returns undefined for a measure that is not judged.
 */
export function trendOf(samples: readonly Sample[], name: MeasureName, minutes: number): Trend | undefined {
  const { tolerance, isMoreBetter } = measures[name];
  if (tolerance === undefined) return undefined;
  const thirds = [3, 4, 5].map((sixth) => {
    const [from, to] = [(sixth * minutes) / 6, ((sixth + 1) * minutes) / 6];
    const values = samples
      .flatMap((each) => (each.minute > from && each.minute <= to ? (each[name] ?? []) : []))
      .filter(Number.isFinite);
    return {
      from,
      to,
      level: values.length < minSamples ? Number.NaN : percentile(values, isMoreBetter ? 0.75 : 0.25),
    };
  });
  if (thirds.some(({ level }) => Number.isNaN(level))) return { thirds, verdict: 'too few samples' };
  const [first = 0, middle = 0, last = 0] = thirds.map(({ level }) => (isMoreBetter ? -level : level));
  return { thirds, verdict: last > middle && last - first > tolerance * Math.abs(first) ? 'getting worse' : 'steady' };
}

export function describeTrend({ thirds, verdict }: Trend): string {
  return verdict === 'too few samples'
    ? verdict
    : `${verdict} (${thirds.map(({ level }) => level.toFixed(1)).join(', ')})`;
}
