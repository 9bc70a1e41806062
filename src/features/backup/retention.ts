/** Decides which snapshots are kept. Days and weeks are those of UTC, and weeks begin on Monday. */
import { dayMs } from '../../base/units.ts';

export type Retention = {
  /** Every snapshot is kept for this long. */
  readonly allForMs: number;
  /** The last snapshot of each of this many days is kept. Days without a snapshot do not count. */
  readonly daily: number;
  readonly weekly: number;
};

type Dated = {
  readonly atMs: number;
  readonly unreadable: number;
  readonly partialBuckets?: readonly string[] | undefined;
};

/** The first day of 1970 was a Thursday. */
const daysSinceMonday = 3;

/**
 * `snapshots` must be in the order in which they were made; after a wrong clock, their dates need not ascend. The
 * newest is always kept, and so are the newest without unreadable versions and the newest without partial buckets.
 */
export function chooseKept<S extends Dated>(snapshots: readonly S[], keep: Retention, nowMs: number): Set<S> {
  const lastOfEach = (count: number, periodOf: (day: number) => number) => {
    const periods = snapshots.map(({ atMs }) => periodOf(Math.floor(atMs / dayMs)));
    return count === 0 ? [] : snapshots.filter((_, at) => periods[at] !== periods[at + 1]).slice(-count);
  };
  return new Set([
    ...snapshots.slice(-1),
    ...snapshots.filter(({ unreadable }) => unreadable === 0).slice(-1),
    ...snapshots.filter(({ partialBuckets }) => partialBuckets === undefined).slice(-1),
    ...snapshots.filter(({ atMs }) => nowMs - atMs < keep.allForMs),
    ...lastOfEach(keep.daily, (day) => day),
    ...lastOfEach(keep.weekly, (day) => Math.floor((day + daysSinceMonday) / 7)),
  ]);
}

/** Returns how far back the snapshots of a store reach that makes a backup every day. */
export function spanOf({ allForMs, daily, weekly }: Retention): number {
  return Math.max(allForMs, daily * dayMs, weekly * 7 * dayMs);
}

export function printRetention({ allForMs, daily, weekly }: Retention): string {
  return `${allForMs} ${daily} ${weekly}`;
}
