/** Deletes the records of replication that belong to former links and logs. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { listBuckets } from '../../../store/catalog/buckets.ts';
import { idKey, type RecordKind, rangeOf } from '../../../store/catalog/codec.ts';
import { logCursorKey } from '../../../store/catalog/positions.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../store/catalog/records/bucket.ts';
import { allLogHeads } from '../../../store/catalog/records/bucket-log.ts';
import { isReplicated, isWriter, type ReplicatedBucket, readersOf } from '../../../store/catalog/replicated.ts';
import {
  absenceCheck,
  deleteRange,
  emptyRange,
  type KeyRange,
  readRecord,
  unchanged,
} from '../../../store/catalog/stored.ts';
import type { Expectation, Kv } from '../../../store/kv/kv.ts';
import type { ObjectContext } from '../../../store/object/context.ts';

/**
 * The kinds of records to clean up, each with a test of whether a bucket still uses them. Their keys begin with the id
 * of the bucket. While a bucket stays replicated, its outdated links and reports are deleted by store-roles.ts instead.
 */
const recordUsers: readonly (readonly [RecordKind, (bucket: BucketRecord) => boolean])[] = [
  ['link', isReplicated],
  ['logHead', hasLog],
  ['bucketLog', hasLog],
  ['linkReport', isReplicated],
  ['tombstone', isReplicated],
  ['verification', isReplicated],
];

export function hasLog(bucket: BucketRecord): bucket is ReplicatedBucket {
  return isReplicated(bucket) && (isWriter(bucket.sites) || readersOf(bucket.sites).length > 0);
}

/** Deletes the records of buckets that were deleted or are no longer replicated. */
export async function deleteLeftovers(context: ObjectContext, options: CallOptions): Promise<void> {
  const { kv } = context;
  const buckets = await context.buckets.byId(options);
  const isDeleted = absenceCheck(kv, () => listBuckets(kv, options), options);
  const deleteUnused = async (range: KeyRange, use: Use) => {
    const listed = buckets.get(use.id);
    const unused = listed !== undefined && use.isUser(listed) ? undefined : await expectUnused(context, use, options);
    if (unused === undefined) return;
    const hasBucket = unused.length > 0;
    if (hasBucket || (await isDeleted(use.id))) await deleteRange(kv, range, unused, options);
  };
  for (const [kind, isUser] of recordUsers) {
    for await (const { id, range } of groupsOf(kv, kind, options)) await deleteUnused(range, { id, isUser });
  }
  if ((await kv.get(logCursorKey, options)) === undefined) return;
  if ((await kv.range({ ...allLogHeads, limit: 1 }, options)).entries.length === 0)
    await kv.commit({ expect: [emptyRange(allLogHeads)], delete: [logCursorKey] }, options);
}

type Use = { readonly id: BucketId; readonly isUser: (bucket: BucketRecord) => boolean };

/**
 * Reads the buckets again, because the bucket may have been created or replicated since they were listed. Resolves with
 * undefined if the bucket uses its records. Otherwise the result has the expectations that make the deletion fail if
 * that changes.
 */
async function expectUnused(
  { kv, buckets }: ObjectContext,
  { id, isUser }: Use,
  options: CallOptions,
): Promise<Expectation[] | undefined> {
  const name = (await buckets.byId(options)).get(id)?.name;
  const stored = name === undefined ? undefined : await readRecord(kv, bucketCodec, bucketKey(name), options);
  if (stored?.record.id !== id) return [];
  return isUser(stored.record) ? undefined : [unchanged(stored)];
}

/** Yields the range of each bucket that has records of this kind. */
async function* groupsOf(kv: Kv, kind: RecordKind, options: CallOptions) {
  const all = rangeOf(kind);
  for (let { from } = all; ;) {
    const [first] = (await kv.range({ from, to: all.to, limit: 1 }, options)).entries;
    if (first === undefined) return;
    const id = hex(first.key.subarray(1, 9)) as BucketId;
    const range = rangeOf(kind, idKey(id));
    yield { id, range };
    from = range.to;
  }
}
