/** The cursor names the logs that have grown last, so that a node need not wake the readers of all logs. */

import type { BucketId } from '../../../../contracts/storage/ids.ts';
import type { LogCursor } from '../../../../store/catalog/records/bucket-log.ts';

const maxRecent = 32;

export function withAppends(cursor: LogCursor, buckets: readonly BucketId[]): LogCursor {
  const number = lastNumberOf(cursor) + 1;
  const others = (cursor.recent ?? []).filter(({ bucket }) => !buckets.includes(bucket));
  return { ...cursor, recent: [...others, ...buckets.map((bucket) => ({ bucket, number }))].slice(-maxRecent) };
}

/** Returns a test of whether a bucket's log may have grown between the two cursors. */
export function grownBetween(earlier: LogCursor | undefined, later: LogCursor): (bucket: BucketId) => boolean {
  if (earlier?.generation !== later.generation || lastNumberOf(later) < lastNumberOf(earlier)) return () => true;
  const newer = (later.recent ?? []).filter(({ number }) => number > lastNumberOf(earlier));
  const grown = new Set(newer.map(({ bucket }) => bucket));
  return (bucket) => grown.size === maxRecent || grown.has(bucket);
}

function lastNumberOf({ recent }: LogCursor): number {
  return recent?.at(-1)?.number ?? 0;
}
