/** Deletes the records of replication that are no longer needed: old tombstones, and all records of former links. */
import type { CallOptions } from '../base/async/abort.ts';
import { hex } from '../base/bytes.ts';
import type { BucketId } from '../base/ids.ts';
import { listBuckets } from '../catalog/buckets.ts';
import { idKey, type RecordKind, rangeOf } from '../catalog/codec/keys.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../catalog/records/bucket.ts';
import { allLogHeads, logCursorKey, logHeadCodec, logHeadKey } from '../catalog/records/bucket-log.ts';
import { linkKey } from '../catalog/records/link.ts';
import { tombstoneCodec, tombstonesIn } from '../catalog/records/tombstone.ts';
import { isHome, isReplica, isReplicated, type ReplicatedBucket, readLinkReports } from '../catalog/replicated.ts';
import { absent, emptyRange, readRecord, scanRecords, unchanged } from '../catalog/stored.ts';
import type { Expectation, Kv, Revision } from '../kv/kv.ts';
import { deleteRange } from './log/trim-log.ts';
import type { ReplicationLimits } from './replication.ts';

const deletesPerCommit = 64;

/**
 * Drops the tombstones that are older than the limit. The home also keeps those that a replica has not received, unless
 * that replica lacks more removals than a log may hold. A replica that needs a dropped tombstone notices that in its
 * scan, and stops.
 */
export async function dropTombstones(
  { kv, limits, nowMs }: { readonly kv: Kv; readonly limits: ReplicationLimits; readonly nowMs: number },
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  // The replay of a scan may bring versions that only their tombstones keep out.
  if (bucket.sites.isIncomplete === true) return;
  const upTo = isReplica(bucket)
    ? (await kv.status(options)).revision
    : await receivedByAll(kv, bucket, limits, options);
  let keys: Uint8Array[] = [];
  for await (const { key, record, revision } of scanRecords(kv, tombstoneCodec, tombstonesIn(bucket.id), options)) {
    if (revision > upTo || nowMs - record.removedAtMs < limits.keepTombstonesMs) continue;
    if (keys.push(key) < deletesPerCommit) continue;
    await kv.commit({ delete: keys }, options);
    keys = [];
  }
  if (keys.length > 0) await kv.commit({ delete: keys }, options);
}

async function receivedByAll(
  kv: Kv,
  bucket: ReplicatedBucket,
  limits: ReplicationLimits,
  options: CallOptions,
): Promise<Revision> {
  const { revision } = await kv.status(options);
  const removals = (await readRecord(kv, logHeadCodec, logHeadKey(bucket.id), options))?.record.end.removals ?? 0;
  const reports = await readLinkReports(kv, bucket.id, options);
  const waitedFor = bucket.sites.replicas
    .map((site) => reports.get(site)?.record)
    .filter((report) => removals - (report?.applied?.removals ?? 0) <= limits.maxLogChanges);
  return Math.min(revision, ...waitedFor.map((report) => report?.revision ?? 0));
}

/**
 * Each of these records has the id of its bucket at the start of its key. A link comes before its staged blocks,
 * because deleting the link ends a run that relies on them.
 */
const recordUsers: readonly (readonly [RecordKind, (bucket: BucketRecord) => boolean])[] = [
  ['link', isReplica],
  ['staged', isReplica],
  ['logHead', isHome],
  ['bucketLog', isHome],
  ['linkReport', isReplicated],
  ['tombstone', isReplicated],
];

/** Deletes the records of buckets that were deleted or are no longer replicated. */
export async function deleteLeftovers(kv: Kv, options: CallOptions): Promise<void> {
  const buckets = new Map((await listBuckets(kv, options)).map((bucket) => [bucket.id, bucket]));
  for (const [kind, isUser] of recordUsers) {
    for await (const id of bucketsWithRecords(kv, kind, options)) {
      const listed = buckets.get(id);
      if (listed !== undefined && isUser(listed)) continue;
      const fence = await planFence(kv, { id, isUser }, options);
      if (fence === undefined) continue;
      const expect = kind === 'staged' ? [...fence, absent(linkKey(id))] : fence;
      await deleteRange(kv, rangeOf(kind, idKey(id)), expect, options);
    }
  }
  if ((await kv.get(logCursorKey, options)) !== undefined)
    await kv.commit({ expect: [emptyRange(allLogHeads)], delete: [logCursorKey] }, options);
}

/**
 * Reads the buckets again, because the bucket may have been created or replicated since they were listed. Resolves with
 * undefined if it uses its records, and otherwise with the expectation that it has not changed.
 */
async function planFence(
  kv: Kv,
  { id, isUser }: { readonly id: BucketId; readonly isUser: (bucket: BucketRecord) => boolean },
  options: CallOptions,
): Promise<Expectation[] | undefined> {
  const name = (await listBuckets(kv, options)).find((bucket) => bucket.id === id)?.name;
  const stored = name === undefined ? undefined : await readRecord(kv, bucketCodec, bucketKey(name), options);
  if (stored?.record.id !== id) return [];
  return isUser(stored.record) ? undefined : [unchanged(stored)];
}

async function* bucketsWithRecords(kv: Kv, kind: RecordKind, options: CallOptions): AsyncGenerator<BucketId> {
  const all = rangeOf(kind);
  for (let { from } = all; ; ) {
    const [first] = (await kv.range({ from, to: all.to, limit: 1 }, options)).entries;
    if (first === undefined) return;
    const id = first.key.subarray(1, 9);
    yield hex(id) as BucketId;
    from = rangeOf(kind, id).to;
  }
}
