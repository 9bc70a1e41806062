/**
 * Keeps the order of snapshots apart from their dates, so that one wrong date does not affect all later snapshots. See
 * docs/design/clocks.md.
 */
import { maxNodeSkewMs } from '../../base/clock.ts';
import type { Snapshot, StoredSnapshot } from './snapshot.ts';

/** The later and the earlier date of a store. They differ while it doubts its clock. */
export type Dates = { readonly laterMs: number; readonly earlierMs: number };

/** After a restart, the earlier date can be up to a minute before that of the previous snapshot. */
const restartMarginMs = 2 * 60_000;

/** Returns the order and the dates of a new snapshot. `previous` is the newest one of its series. */
export function datesAfter(previous: Snapshot | undefined, { laterMs, earlierMs }: Dates) {
  const followingMs = (previous?.atMs ?? 0) + 1;
  // A small difference between two nodes' clocks must not make the dates go back.
  const atMs = followingMs - laterMs > maxNodeSkewMs ? laterMs : Math.max(laterMs, followingMs);
  const orderMs = Math.max(atMs, (previous?.orderMs ?? 0) + 1);
  return {
    orderMs,
    atMs,
    ...(atMs !== orderMs && { laterMs: atMs }),
    ...(laterMs - earlierMs > maxNodeSkewMs && { earlierMs }),
  };
}

/**
 * Sorts snapshots in the order in which they were made, and dates them. A snapshot gets the earlier date if the store
 * doubted its clock, and a following snapshot shows that the later date was wrong. Any other snapshot keeps its date,
 * because the following one may be the one that is wrong. So the dates need not ascend.
 */
export function inOrder(stored: readonly StoredSnapshot[]): Snapshot[] {
  const snapshots = stored
    .map((each) => ({ ...each, atMs: each.laterMs ?? each.orderMs }))
    .sort((left, right) => left.orderMs - right.orderMs);
  const disproved = new Set<Snapshot>();
  let followingMs = Infinity;
  for (const snapshot of snapshots.toReversed()) {
    if (snapshot.atMs > followingMs) disproved.add(snapshot);
    else followingMs = snapshot.atMs;
  }
  let previousMs = 0;
  for (const snapshot of snapshots) {
    const { earlierMs } = snapshot;
    // After a restart, the earlier date can be a minute before the previous snapshot.
    if (earlierMs !== undefined && disproved.has(snapshot)) snapshot.atMs = Math.max(earlierMs, previousMs + 1);
    previousMs = snapshot.atMs;
  }
  return snapshots;
}

/** Orders and dates each series by itself, because each store has its own clock. */
export function inSeriesOrder(stored: readonly StoredSnapshot[]): Snapshot[] {
  const all = [...Map.groupBy(stored, ({ series }) => series).values()].map(inOrder);
  return all.sort((left, right) => (left.at(-1)?.atMs ?? 0) - (right.at(-1)?.atMs ?? 0)).flat();
}

export function byDate(left: Snapshot, right: Snapshot): number {
  return left.atMs - right.atMs;
}

/**
 * Returns the snapshots that may be the last one up to `atMs`. That is the one with the latest date. It has a rival if
 * a snapshot that was made after it may also be from before `atMs`. One of their dates is then wrong, and nothing says
 * which.
 */
export function snapshotsAt(snapshots: readonly Snapshot[], atMs: number): Snapshot[] {
  const latest = snapshots.toSorted(byDate).findLast((each) => each.atMs <= atMs);
  if (latest === undefined) return [];
  const following = snapshots.slice(snapshots.indexOf(latest) + 1);
  // If the store has doubted its clock ever since, no later snapshot has confirmed or corrected those dates.
  // Snapshots that were made during one and the same doubt are right or wrong together.
  const sharesDoubt = latest.earlierMs !== undefined && (following[0]?.earlierMs ?? 0) < latest.atMs - restartMarginMs;
  const isInDoubt = !sharesDoubt && following.every(({ earlierMs }) => earlierMs !== undefined);
  const rival = following.findLast((each) => (isInDoubt ? (each.earlierMs ?? each.atMs) : each.atMs) <= atMs);
  return rival === undefined ? [latest] : [latest, rival];
}
