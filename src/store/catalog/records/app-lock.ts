/**
 * The records of the locks that applications take to exclude each other; ../app-locks.ts explains the protocol. They
 * have nothing to do with S3 Object Lock.
 */
import { utf8 } from '../../../base/bytes.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import {
  defineRecord,
  flagField,
  idField,
  idKey,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  uintField,
} from '../codec.ts';

/** The catalog in which the record was written, and the bucket's roles at that time. See `isInForce`. */
const validityFields = {
  catalog: required(1, textField),
  epoch: required(2, uintField),
  changeCount: required(3, uintField),
};

const lockFields = {
  bucketId: required(1, idField<BucketId>()),
  /** The lock with the empty name closes the whole bucket at the beginning of a term. */
  name: required(2, textField),
  token: required(3, uintField),
  ttlMs: required(4, uintField),
  /** Increases with every renewal, so that the record changes. The bucket's log gets the record while this is 0. */
  renewals: required(5, uintField),
  acquiredAtMs: required(6, uintField),
  /** The access key against whose limit the lock counts. All anonymous clients have the empty one. */
  accessKey: optional(7, textField),
  /** The id that the client has chosen for itself. */
  holder: optional(8, textField),
  /** A lock without this field has ended, and only waits for its expiry. */
  validity: optional(9, recordField(defineRecord('validity of a lock', 1, validityFields))),
  /** Another site has granted the lock, so it counts against no limit here. */
  isCopy: optional(10, flagField),
  /** A standby has lacked the lock, so the bucket's log gets this record, too. The next renewal clears the flag. */
  isResent: optional(11, flagField),
};

/** A lock has a record only while it is held. */
export type AppLockRecord = RecordOf<typeof lockFields>;
export const appLockCodec = defineRecord('lock', 1, lockFields);

export function appLockKey(bucket: BucketId, name: string): Uint8Array {
  return keyOf('appLock', idKey(bucket), utf8(name));
}

export function appLocksIn(bucket: BucketId, prefix: string): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('appLock', idKey(bucket), utf8(prefix));
}

export const allAppLocks = rangeOf('appLock');

const countFields = { accessKey: required(1, textField), count: required(2, uintField), team: optional(3, textField) };

const ledgerFields = {
  /** The highest token that this site has granted. */
  lastToken: required(1, uintField),
  /** The number of locks of each access key that has any. */
  held: required(2, listField(recordField(defineRecord('number of locks', 1, countFields)))),
};

/** The one record that every grant changes. It outlives locks and buckets, so tokens never start again. */
export type LockLedger = RecordOf<typeof ledgerFields>;
export const lockLedgerCodec = defineRecord('ledger of locks', 1, ledgerFields);
export const lockLedgerKey = keyOf('lockLedger');

const termFields = {
  /** Identifies the catalog that grants the locks. See `grantorOf`. */
  grantor: required(1, textField),
  /** The epoch of the bucket's roles when the term began. */
  epoch: required(2, uintField),
  /** The tokens of this term are higher than this number, and those of earlier terms are not. */
  floor: required(3, uintField),
  /** No token is much higher than this number or than the time, whichever is greater. See lock-tokens.ts. */
  reached: required(4, uintField),
  /** The longest TTL that a lock in this bucket has ever had. */
  longestTtlMs: required(5, uintField),
};

/** What the next home of a bucket must know about its locks. It is a field of the bucket, and is replicated. */
export type LockTerm = RecordOf<typeof termFields>;
export const lockTermField = recordField(defineRecord('term of locks', 1, termFields));
