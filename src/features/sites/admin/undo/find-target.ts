/**
 * Decides which bucket an undo means. A name can stand for a bucket that exists and for several deleted ones. The
 * objects of a deleted bucket return only into that bucket, because a later one of its name may have other readers.
 */

import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { cmd } from '../../../../base/shell.ts';
import { orRun } from '../../../../contracts/admin/advice.ts';
import { printSince, type UndoRequest } from '../../../../contracts/admin/undo-service.ts';
import { findBucket } from '../../../../store/catalog/buckets.ts';
import { type DeletedTally, findDeleted, readKeptBucket } from '../../../../store/catalog/kept.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../../store/catalog/records/bucket.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import type { Kv } from '../../../../store/kv/kv.ts';
import { isReturnOf, nameInUse } from './bring-back.ts';

export type Target = {
  /** The name of the bucket that gets the objects. */
  readonly name: string;
  /** The last record of that bucket, if it must be brought back first. */
  readonly deleted?: BucketRecord | undefined;
  /** A tally for each time that it was deleted, the latest first. */
  readonly earlier: readonly DeletedTally[];
  /** A sentence about another deleted bucket that the operator may mean. */
  readonly other?: string | undefined;
};

/** Rejects with `not_found` if there is no such bucket, and with `already_exists` if another one is named `into`. */
export async function findTarget(kv: Kv, request: UndoRequest, options: CallOptions): Promise<Target> {
  const { bucket, into: name = bucket, sinceMs, onlyExisting } = request;
  const all = await findDeleted(kv, bucket, options);
  const read = async () => (await readRecord(kv, bucketCodec, bucketKey(name), options))?.record;
  const existing = onlyExisting === true ? (await findBucket(kv, name, options)).record : await read();
  const recent = all.filter(({ deleted }) => deleted.atMs >= sinceMs);
  const withObjects = recent.filter(({ versions }) => versions > 0);
  const targetWith = (earlier: readonly DeletedTally[]) => {
    const other = onlyExisting === true ? undefined : withObjects.findLast((each) => !earlier.includes(each));
    return { name, earlier, other: other && describeOther(other) };
  };
  if (existing !== undefined && name === bucket)
    return targetWith(all.filter((each) => each.bucketId !== existing.id && isReturnOf(existing, each.deleted)));

  // The first one to be deleted after that time is the one that had the name then.
  const chosen = withObjects.at(-1) ?? recent.at(-1);
  if (chosen === undefined) throw notDeletedSince(bucket, all[0], name !== bucket);
  const earlier = all.filter(({ deleted }) => deleted.lastingId === chosen.deleted.lastingId);
  if (existing !== undefined && !isReturnOf(existing, chosen.deleted)) throw nameInUse(name);
  if (existing !== undefined) return targetWith(earlier);
  const deleted = await readKeptBucket(kv, (earlier[0] ?? chosen).bucketId, options);
  if (deleted === undefined) throw notDeletedSince(bucket, undefined, name !== bucket);
  return { ...targetWith(earlier), deleted };
}

/** Returns a time from which an undo covers the deletes that emptied the bucket. */
export function emptiedSinceMs({ losses, deleted }: DeletedTally): number {
  return Math.min(deleted.atMs, ...losses.filter(({ objects }) => objects > 0).map(({ sinceMs }) => sinceMs));
}

function describeOther(tally: DeletedTally): string {
  const { name, atMs } = tally.deleted;
  const command = cmd`copyset undo s3://${name} --since ${printSince(emptiedSinceMs(tally))} --into NEW-NAME`;
  return `Another bucket named ${name} was deleted at ${printSince(atMs)}, and can be brought back ${orRun(command)}`;
}

function notDeletedSince(bucket: string, last: DeletedTally | undefined, isRenamed: boolean): CopysetError {
  const details = { what: 'bucket', bucket } as const;
  if (last !== undefined) {
    const advice = `Undo the deletes since ${printSince(emptiedSinceMs(last))} (on the command line, with --since)`;
    return new CopysetError('precondition_failed', `Bucket ${bucket} was deleted before that time. ${advice}`);
  }
  const problem = isRenamed
    ? `only a deleted bucket can get another name, and this site keeps none named ${bucket}`
    : `bucket ${bucket} does not exist, and this site keeps no deleted bucket of that name`;
  return new CopysetError('not_found', problem, { details });
}
