/**
 * The last verification of a replica against its home. Both sites have the record; see
 * features/sites/admin/verify/results.ts.
 */
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import {
  bytesField,
  defineRecord,
  idKey,
  keyOf,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  textKey,
  uintField,
} from '../../../../store/catalog/codec.ts';

const positionFields = {
  /** The catalog key of the last version that was compared. */
  after: required(1, bytesField),
  /** The versions and their differences up to there. */
  versions: required(2, uintField),
  found: required(3, uintField),
  /** The position counts only for this home and epoch, and until the link scans again. */
  home: required(4, textField),
  epoch: required(5, uintField),
  lastScan: optional(6, textField),
};

export type VerificationPosition = RecordOf<typeof positionFields>;

const fields = {
  replica: required(1, textField),
  /** The start of the current period: the end of the last verification, or when the replica was added. */
  sinceMs: required(2, uintField),
  /** The next four fields describe the last verification that ran to its end. */
  endedAtMs: optional(3, uintField),
  versions: required(4, uintField),
  differences: required(5, uintField),
  repaired: required(6, uintField),
  /** The next two fields describe a later one that has failed. */
  failedAtMs: optional(7, uintField),
  error: optional(8, textField),
  /** In the replica, how far the scheduled verification of this period has come. */
  position: optional(9, recordField(defineRecord('position of a verification', 1, positionFields))),
};

export type VerificationRecord = RecordOf<typeof fields>;
export const verificationCodec = defineRecord('verification', 1, fields);

export function verificationKey(bucket: BucketId, replica: string): Uint8Array {
  return keyOf('verification', idKey(bucket), textKey(replica));
}

export function verificationsOf(bucket: BucketId): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('verification', idKey(bucket));
}
