/** Sorts the writes that were set aside by the order in which they were made. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import {
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionsIn,
} from '../../../../store/catalog/records/version.ts';
import { insertedOrigin, realIdOf } from '../../../../store/catalog/stamps.ts';
import { scanRecords } from '../../../../store/catalog/stored.ts';
import type { Kv } from '../../../../store/kv/kv.ts';

/** `position` is the date or the stamp of a write. For a lost removal, it only puts last files first. */
export type Sorted = Pick<VersionRecord, keyof VersionName | 'isDeleteMarker' | 'undoOf'> & {
  readonly position: number;
};

type Selection = CallOptions & {
  readonly prefix: string;
  readonly window?: number;
  readonly isLastFile?: (key: string) => boolean;
};

const sortedDecoder = versionCodec.only('key', 'stamp', 'site', 'isDeleteMarker', 'undoOf', 'modifiedAtMs');

/** The catalog is sorted by key, not by time. Each pass over it finds the next writes, up to this many. */
const defaultWindow = 100_000;
/** Sorting a few writes into a sorted list is a merge, which does not hold the thread for long. */
const writesPerSort = 2_000;

/** Whether the marker stands for the removal of the version whose id it has. A rejoin makes such markers. */
export function isLostRemoval(version: Omit<Sorted, 'position'>): boolean {
  return version.isDeleteMarker && version.undoOf === realIdOf(version);
}

type Order = 'stamps' | 'dates';

/**
 * Stamps order the writes of one node exactly, whatever its clock did. Several nodes need dates, because each counts by
 * itself while its stamps are ahead of the clock. Their dates are not adjusted to each node's stamps, because an
 * unrelated write with a wrong date could then move a last file ahead of another node's shard.
 */
export async function chooseOrder(kv: Kv, holder: BucketRecord, { prefix, signal }: Selection): Promise<Order> {
  let origin: number | undefined;
  for await (const { record } of scanRecords(kv, sortedDecoder, versionsIn(holder.id, prefix), { signal })) {
    if (isLostRemoval(record) || record.site >= insertedOrigin) continue;
    origin ??= record.site;
    if (record.site !== origin) return 'dates';
  }
  return 'stamps';
}

/**
 * Yields the writes under the prefix by key, with their positions. The versions of a key always follow their stamps.
 */
export async function* scanWrites(
  kv: Kv,
  holder: BucketRecord,
  { prefix, isLastFile, order, ...options }: Selection & { readonly order: Order },
): AsyncGenerator<Sorted> {
  let newer: Sorted | undefined;
  for await (const { record } of scanRecords(kv, sortedDecoder, versionsIn(holder.id, prefix), options)) {
    const isLast = isLastFile?.(record.key) === true;
    if (isLostRemoval(record)) {
      yield { ...record, position: isLast ? 0 : 1 };
      continue;
    }
    // A last file can have the same date as its newest shard.
    const dateMs = record.modifiedAtMs + (isLast && !record.isDeleteMarker ? 0.5 : 0);
    newer = { ...record, position: newer?.key === record.key ? Math.min(dateMs, newer.position) : dateMs };
    yield order === 'dates' ? newer : { ...record, position: record.stamp };
  }
}

/**
 * Yields the names of the writes under the prefix, oldest first. Lost removals have no time, and come last. They begin
 * with last files, so that an interruption leaves none without its shards.
 */
export async function* inOrder(
  kv: Kv,
  holder: BucketRecord,
  { window = defaultWindow, ...selection }: Selection,
): AsyncGenerator<VersionName> {
  // The order is chosen once, because a restore removes writes between the passes.
  const order = await chooseOrder(kv, holder, selection);
  for (let after: Sorted | undefined; ; ) {
    let oldest: Sorted[] = [];
    let sorted = 0;
    for await (const record of scanWrites(kv, holder, { ...selection, order })) {
      if (after !== undefined && compare(record, after) <= 0) continue;
      if (sorted === window && compare(record, oldest[window - 1] as Sorted) > 0) continue;
      if (oldest.push(record) < sorted + Math.min(window, writesPerSort)) continue;
      oldest = oldest.sort(compare).slice(0, window);
      sorted = oldest.length;
    }
    oldest = oldest.sort(compare).slice(0, window);
    yield* oldest;
    if (oldest.length < window) return;
    after = oldest.at(-1);
  }
}

/** Sorts writes oldest first. Of two versions with the same stamp, the version with the lower `site` is newer. */
export function compare(left: Sorted, right: Sorted): number {
  const byKind = Number(isLostRemoval(left)) - Number(isLostRemoval(right));
  const byTime = left.position - right.position || left.stamp - right.stamp || right.site - left.site;
  return byKind || byTime || Number(left.key > right.key) - Number(left.key < right.key);
}
