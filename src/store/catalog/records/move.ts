/**
 * The records that tell the mover about versions outside the class in which they belong. There are two kinds.
 *
 * - A *conversion* covers a whole bucket, whose placement has changed. Every commit that adds a version in a former
 *   class rewrites the record. A scan that moves the objects can therefore delete the record only if no such commit
 *   happened during the scan.
 * - A *queued move* covers one version, which is on its way from one of the bucket's two placements to the other. So
 *   the cost of a transition does not grow with the bucket.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes, successor } from '../../../base/bytes.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import type { Kv, Put } from '../../kv/kv.ts';
import {
  defineRecord,
  idField,
  idKey,
  keyOf,
  optional,
  type RecordOf,
  rangeOf,
  required,
  textField,
  uintField,
} from '../codec.ts';
import type { KeyRange, Stored } from '../stored.ts';
import type { BucketRecord } from './bucket.ts';
import { type VersionName, type VersionRecord, versionKeyParts } from './version.ts';

const fields = {
  bucketId: required(1, idField<BucketId>()),
  /** Name of the bucket. */
  bucket: required(2, textField),
  /**
   * A value that differs with every write: the stamp of the object, or the time at which the placement class changed.
   */
  stamp: required(3, uintField),
  /** Only in a queued move: the size of the version. */
  bytes: optional(4, uintField),
};

export type MoveRecord = RecordOf<typeof fields>;
export const moveCodec = defineRecord('move', 1, fields);

/** The key of a bucket's conversion. It sorts before the bucket's queued moves. */
export function moveKey(bucket: BucketId): Uint8Array {
  return keyOf('move', idKey(bucket));
}

export function movePut({ id, name }: BucketRecord, stamp: number): Put {
  return { key: moveKey(id), value: moveCodec.encode({ bucketId: id, bucket: name, stamp }) };
}

export function isConversion({ key, record }: Stored<MoveRecord>): boolean {
  return equalBytes(key, moveKey(record.bucketId));
}

export function queuedMoveKey(bucket: BucketId, version: VersionName): Uint8Array {
  return keyOf('move', ...versionKeyParts(bucket, version));
}

export function queuedMovePut({ id, name }: BucketRecord, version: VersionRecord): Put {
  const { stamp, bytes } = version;
  return { key: queuedMoveKey(id, version), value: moveCodec.encode({ bucketId: id, bucket: name, stamp, bytes }) };
}

/** Returns the catalog key of the version whose queued move has this key. */
export function versionKeyOfMove(key: Uint8Array): Uint8Array {
  return keyOf('object', key.subarray(1));
}

/** The conversion and the queued moves of a bucket. */
export function movesIn(bucket: BucketId): KeyRange {
  return rangeOf('move', idKey(bucket));
}

export function queuedMovesIn(bucket: BucketId): KeyRange {
  return { ...movesIn(bucket), from: successor(moveKey(bucket)) };
}

export const allMoves = rangeOf('move');

const movesPerRead = 8;

/** Returns the first record of each bucket that has some. It skips the rest of a long queue. */
export async function readFirstMoves(kv: Kv, call: CallOptions): Promise<Stored<MoveRecord>[]> {
  const firsts = new Map<BucketId, Stored<MoveRecord>>();
  for (let { from } = allMoves; ;) {
    const { entries, more } = await kv.range({ from, to: allMoves.to, limit: movesPerRead }, call);
    for (const { key, value } of entries) {
      const record = moveCodec.decode(value);
      firsts.getOrInsert(record.bucketId, { key, value, record });
      from = movesIn(record.bucketId).to;
    }
    if (!more) return [...firsts.values()];
  }
}

/** Returns the ids of the buckets that are being converted. */
export async function readConversions(kv: Kv, call: CallOptions): Promise<Set<BucketId>> {
  return new Set((await readFirstMoves(kv, call)).filter(isConversion).map(({ record }) => record.bucketId));
}
