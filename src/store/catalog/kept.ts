/**
 * The versions and buckets that a site *keeps* after another site has deleted them, so that the deletes can be undone
 * (features/sites/admin/undo).
 *
 * The value of a kept version is its version record with `removedAtMs`. A *tally* sums up what is kept of one bucket. A
 * site that deletes its copy of a replicated bucket keeps the bucket's record, too. All of these are stored under the
 * bucket's id. No S3 request can reach them there, and the name is free.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Commit, Kv, Put } from '../kv/kv.ts';
import {
  defineRecord,
  idField,
  idKey,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  terminator,
  textField,
  textKey,
  uintField,
} from './codec.ts';
import { type BucketRecord, bucketCodec, lastingIdOf } from './records/bucket.ts';
import { type VersionRecord, versionCodec, versionKeyParts } from './records/version.ts';
import { isHome } from './replicated.ts';
import { asRead, collectRecords, readRecord } from './stored.ts';

const versionPart = Uint8Array.of(0);
const tallyPart = Uint8Array.of(1);
const bucketPart = Uint8Array.of(2);

export function keptPut(bucket: BucketId, version: VersionRecord, removedAtMs: number): Put {
  const key = keyOf('undo', versionPart, ...versionKeyParts(bucket, version));
  return { key, value: versionCodec.encode({ ...version, removedAtMs }) };
}

/** The kept versions of a bucket, or those whose key starts with `prefix`. */
export function keptIn(bucket: BucketId, prefix = ''): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('undo', versionPart, idKey(bucket), textKey(prefix));
}

/** The kept versions of one object key, newest first. */
export function keptOf(bucket: BucketId, key: string): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('undo', versionPart, idKey(bucket), textKey(key), terminator);
}

export const allKept = rangeOf('undo', versionPart);

export function isKeptKey(key: Uint8Array): boolean {
  return key[0] === allKept.from[0] && key[1] === allKept.from[1];
}

const lossFields = {
  /** When the first of these deletes arrived. */
  atMs: required(1, uintField),
  /** An undo with this start covers all of them. Delete markers are older than their arrival. */
  sinceMs: required(2, uintField),
  objects: required(3, uintField),
  bytes: required(4, uintField),
  /** The directory that contains all of them. */
  prefix: required(5, textField),
};

/** Objects that disappeared at about the same time, minus the new objects that have arrived since. */
export type Loss = RecordOf<typeof lossFields>;

const alarmFields = {
  atMs: required(1, uintField),
  /** The number of objects that the bucket had before. */
  objectsBefore: required(2, uintField),
};

const deletedFields = {
  name: required(1, textField),
  atMs: required(2, uintField),
  /** A bucket has the same lasting id after it was brought back. */
  lastingId: required(3, idField<BucketId>()),
  /** Only in the bucket's home: the site that has received the deletes, and keeps their versions. */
  replica: optional(4, textField),
};

const tallyFields = {
  bucketId: required(1, idField<BucketId>()),
  /** The number and the size of the kept versions. */
  versions: required(2, uintField),
  bytes: required(3, uintField),
  /** The space that their records take in the catalog. */
  recordBytes: required(8, uintField),
  /** No kept version was removed before this time. */
  oldestMs: optional(4, uintField),
  /** When a version was last given up early, or not kept at all, for lack of space. */
  givenUpAtMs: optional(5, uintField),
  /** When a first copy last prevented an undo. The window of all kept versions begins no earlier. */
  blockedAtMs: optional(9, uintField),
  /** The oldest comes first. features/sites/protocol/losses.ts explains them. */
  losses: required(6, listField(recordField(defineRecord('loss of objects', 1, lossFields)))),
  /** This is set while the losses count as a mass deletion. */
  alarm: optional(7, recordField(defineRecord('mass deletion', 1, alarmFields))),
  /** The bucket itself was deleted. Invariant: the field is set exactly while `keptBucketKey` has its record. */
  deleted: optional(10, recordField(defineRecord('deleted bucket', 1, deletedFields))),
};

/** What a bucket has lost to received deletes. Every commit that adds or deletes kept versions updates this record. */
export type Tally = RecordOf<typeof tallyFields>;
export const tallyCodec = defineRecord('tally of deletes', 1, tallyFields);

export function tallyKey(bucket: BucketId): Uint8Array {
  return keyOf('undo', tallyPart, idKey(bucket));
}

export function emptyTally(bucketId: BucketId): Tally {
  return { bucketId, versions: 0, bytes: 0, recordBytes: 0, losses: [] };
}

/** The value is the last record of a deleted bucket. It can be large, so it is not part of the tally. */
export function keptBucketKey(bucket: BucketId): Uint8Array {
  return keyOf('undo', bucketPart, idKey(bucket));
}

export const allTallies = rangeOf('undo', tallyPart);

export function recordBytesOf({ key, value }: Put): number {
  return key.byteLength + value.byteLength;
}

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
