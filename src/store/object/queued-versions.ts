/** Finds the versions whose moves between a bucket's two placements are queued. */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { isMisplaced } from '../catalog/bucket-classes.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { moveCodec, queuedMovesIn, versionKeyOfMove } from '../catalog/records/move.ts';
import { type VersionRecord, versionCodec } from '../catalog/records/version.ts';
import { asRead, readRecord, type Stored, scanPages, scanRecords } from '../catalog/stored.ts';
import type { Entry, Kv } from '../kv/kv.ts';

const readsAtOnce = 16;

export async function countQueuedBytes(kv: Kv, { id }: BucketRecord, call: CallOptions): Promise<number> {
  let bytes = 0;
  for await (const { record } of scanRecords(kv, moveCodec, queuedMovesIn(id), call)) bytes += record.bytes ?? 0;
  return bytes;
}

/** Yields the versions in the order of their keys, and drops the entries that have become needless. */
export async function* scanQueued(
  kv: Kv,
  bucket: BucketRecord,
  call: CallOptions,
): AsyncGenerator<Stored<VersionRecord>> {
  const resolve = async (entry: Entry) => {
    const key = versionKeyOfMove(entry.key);
    const version = await readRecord(kv, versionCodec, key, call);
    if (version !== undefined && isMisplaced(bucket, version.record)) return [version];
    // If `bucket` is outdated, the change of its placement has begun a conversion, which finds the version again.
    await kv.commit({ expect: [asRead(key, version)], delete: [entry.key] }, call);
    return [];
  };
  for await (const page of scanPages(kv, { ...queuedMovesIn(bucket.id), pageSize: 4 * readsAtOnce }, call))
    yield* (await mapBounded(page, readsAtOnce, resolve)).flat();
}
