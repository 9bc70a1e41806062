/**
 * A site that deletes its copy of a replicated bucket keeps the bucket's record, so that the deletion can be undone
 * (features/sites/admin/undo). Like the kept versions, the record is stored under the bucket's id. No S3 request can
 * reach it there, and the name is free.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Commit, Kv } from '../kv/kv.ts';
import { type BucketRecord, bucketCodec, lastingIdOf } from './records/bucket.ts';
import { allTallies, emptyTally, keptBucketKey, type Tally, tallyCodec, tallyKey } from './records/kept.ts';
import { isHome } from './replicated.ts';
import { asRead, collectRecords, readRecord } from './stored.ts';

export type DeletedTally = Tally & { readonly deleted: NonNullable<Tally['deleted']> };

export function isOfDeletedBucket(tally: Tally): tally is DeletedTally {
  return tally.deleted !== undefined;
}

/** Returns what the commit that deletes the bucket must add. `atMs` is the time of the deletion. */
export async function planKeptBucket(
  kv: Kv,
  bucket: BucketRecord,
  { atMs, ...options }: CallOptions & { readonly atMs: number },
): Promise<Required<Pick<Commit, 'expect' | 'put'>>> {
  const { id, name } = bucket;
  const key = tallyKey(id);
  const stored = await readRecord(kv, tallyCodec, key, options);
  const replica = isHome(bucket) ? bucket.sites.replicas[0] : undefined;
  const deleted = { name, atMs, lastingId: lastingIdOf(bucket), replica };
  const put = [
    { key, value: tallyCodec.encode({ ...(stored?.record ?? emptyTally(id)), deleted }) },
    { key: keptBucketKey(id), value: bucketCodec.encode({ ...bucket, unseenWrites: undefined }) },
  ];
  return { expect: [asRead(key, stored)], put };
}

/** Returns the tallies of the deleted buckets that had this name, the latest first. */
export async function findDeleted(kv: Kv, name: string, options: CallOptions): Promise<DeletedTally[]> {
  const all = (await collectRecords(kv, tallyCodec, allTallies, options)).filter(isOfDeletedBucket);
  return all.filter(({ deleted }) => deleted.name === name).sort((one, other) => other.deleted.atMs - one.deleted.atMs);
}

/** Resolves with undefined once this site has given the bucket up. */
export async function readKeptBucket(kv: Kv, id: BucketId, options: CallOptions): Promise<BucketRecord | undefined> {
  return (await readRecord(kv, bucketCodec, keptBucketKey(id), options))?.record;
}

/** If an undo or a restore has brought the bucket back, returns this site's record of the deleted one. */
export async function findPredecessor(kv: Kv, { name, firstId }: BucketRecord, options: CallOptions) {
  if (firstId === undefined) return undefined;
  const tally = (await findDeleted(kv, name, options)).find(({ deleted }) => deleted.lastingId === firstId);
  return tally && (await readKeptBucket(kv, tally.bucketId, options));
}
