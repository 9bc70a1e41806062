/**
 * Measures how far a bucket has shrunk from its largest size in the last hour. Deleted objects are added to a stack
 * with one entry for each minute, and each new object cancels the latest delete. A bucket whose objects are replaced
 * as fast as they are deleted therefore has no losses, and an undo takes the losses away.
 */
import { GiB } from '../../../base/units.ts';
import type { Loss, Tally } from '../../../store/catalog/kept.ts';

const entryMs = 60_000;
const windowMs = 60 * 60_000;
const maxPrefixLength = 200;
/** A loss is never a mass deletion unless it reaches one of these two limits. */
const minimum = { objects: 100, bytes: 10 * GiB };

export type Deletion = { readonly key: string; readonly bytes: number; readonly sinceMs: number };

/** Adds a deleted object. During an alarm no entry expires, so the last entry takes all further deletes. */
export function withDeletion(tally: Tally, { key, bytes, sinceMs }: Deletion, nowMs: number): Tally {
  const losses = recentLosses(tally, nowMs);
  const last = losses.at(-1);
  const loss = { atMs: nowMs, sinceMs, objects: 1, bytes, prefix: directoryOf(key, key) };
  const joins = last !== undefined && (tally.alarm !== undefined || nowMs < last.atMs + entryMs);
  return { ...tally, losses: joins ? losses.with(-1, add(last, loss)) : [...losses, loss] };
}

/**
 * Cancels the latest `count` deletes. An entry stays even if it becomes empty, because it may mark the beginning of a
 * mass deletion.
 */
export function withNewObjects(tally: Tally, count: number): Tally {
  const at = tally.losses.findLastIndex(({ objects }) => objects > 0);
  const last = tally.losses[at];
  if (last === undefined || count === 0) return tally;
  const objects = Math.max(0, last.objects - count);
  const bytes = Math.floor((last.bytes * objects) / last.objects);
  const losses = tally.losses.with(at, { ...last, objects, bytes });
  return withNewObjects({ ...tally, losses }, count - (last.objects - objects));
}

export function hasLosses(tally: Tally, nowMs: number): boolean {
  return recentLosses(tally, nowMs).some(({ objects }) => objects > 0);
}

export function recentLosses({ losses, alarm }: Tally, nowMs: number): readonly Loss[] {
  return alarm === undefined ? losses.filter(({ atMs }) => nowMs < atMs + windowMs) : losses;
}

/** Returns the sum of the recent losses, or undefined if it is too small to matter. */
export function notableLoss(tally: Tally, nowMs: number): Loss | undefined {
  const losses = recentLosses(tally, nowMs);
  const first = losses.find(({ objects }) => objects > 0);
  if (first === undefined) return undefined;
  // Other clients' writes may have cancelled the first deletes, which an undo must cover all the same.
  const sum = losses.filter(({ atMs, objects }) => objects > 0 || atMs > first.atMs - 2 * entryMs).reduce(add);
  return sum.objects >= minimum.objects || sum.bytes >= minimum.bytes ? sum : undefined;
}

function add(older: Loss, newer: Loss): Loss {
  return {
    atMs: older.atMs,
    sinceMs: Math.min(older.sinceMs, newer.sinceMs),
    objects: older.objects + newer.objects,
    bytes: older.bytes + newer.bytes,
    prefix: directoryOf(older.prefix, newer.prefix),
  };
}

/** Returns the longest prefix that ends with a slash, and with which both keys begin. */
function directoryOf(left: string, right: string): string {
  let length = 0;
  while (length < Math.min(left.length, maxPrefixLength) && left[length] === right[length]) length++;
  return left.slice(0, left.slice(0, length).lastIndexOf('/') + 1);
}
