/**
 * Marks a bucket that still has objects outside its current placement class. Every commit that adds such an object
 * rewrites the record. A scan that moves the objects can therefore delete the record only if no such commit happened
 * during the scan.
 */
import type { BucketId } from '../../../contracts/storage/ids.ts';
import type { Put } from '../../kv/kv.ts';
import {
  defineRecord,
  idField,
  idKey,
  keyOf,
  type RecordOf,
  rangeOf,
  required,
  textField,
  uintField,
} from '../codec.ts';
import type { BucketRecord } from './bucket.ts';

const fields = {
  bucketId: required(1, idField<BucketId>()),
  /** Name of the bucket. */
  bucket: required(2, textField),
  /**
   * A value that differs with every write: the stamp of the object, or the time at which the placement class changed.
   */
  stamp: required(3, uintField),
};

export type MoveRecord = RecordOf<typeof fields>;
export const moveCodec = defineRecord('move', 1, fields);

export function moveKey(bucket: BucketId): Uint8Array {
  return keyOf('move', idKey(bucket));
}

export function movePut({ id, name }: BucketRecord, stamp: number): Put {
  return { key: moveKey(id), value: moveCodec.encode({ bucketId: id, bucket: name, stamp }) };
}

export const allMoves = rangeOf('move');
