/**
 * The records of bucket logs. The log of a replicated bucket lists its changes in the order of their commits, in
 * numbered batches. features/sites/protocol/log/log-writer.ts appends to the logs, and replicas read them.
 * features/sites/protocol/log/invariants.ts asserts the invariants of these records.
 */
import type { BucketId, UploadId } from '../../../contracts/storage/ids.ts';
import {
  bytesField,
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
  textField,
  uintField,
} from '../codec.ts';
import { partCodec, uploadCodec } from '../uploads.ts';
import { appLockCodec } from './app-lock.ts';
import { bucketCodec } from './bucket.ts';
import { logPositionField } from './bucket-sites.ts';
import { versionCodec, versionNameCodec } from './version.ts';

const endedUploadFields = {
  id: required(1, idField<UploadId>()),
  key: required(2, textField),
  /** The digest of the completion, as in the record of a finished upload. An abort has none. */
  request: optional(3, bytesField),
};

const changeFields = {
  /** A version was added, or its tags or its ACL have changed. */
  version: optional(1, recordField(versionCodec)),
  removed: optional(2, recordField(versionNameCodec)),
  /** The bucket's record has changed. */
  settings: optional(3, recordField(bucketCodec)),
  /** An upload has begun. features/sites/link/apply-uploads.ts explains this field and the next two. */
  upload: optional(4, recordField(uploadCodec)),
  part: optional(5, recordField(partCodec)),
  endedUpload: optional(6, recordField(defineRecord('ended upload', 1, endedUploadFields))),
  /** A lock was granted, was first renewed under new roles, or has lost its validity. */
  lock: optional(7, recordField(appLockCodec)),
  /** The name of a lock that was released or has expired. */
  endedLock: optional(8, textField),
};

/**
 * One change of a bucket. Exactly one of its fields is set, except that a completion has `version` and `endedUpload`.
 */
export type BucketChange = RecordOf<typeof changeFields>;
export const bucketChangeCodec = defineRecord('bucket change', 1, changeFields);

const batchFields = {
  /** The position after this batch. Invariant: its sequence number is that of the previous position plus one. */
  end: required(1, logPositionField),
  /** The earlier batches contain everything that was committed before this time. */
  sinceMs: required(2, uintField),
  /** The earlier batches contain everything up to this revision of the catalog. */
  sinceRevision: required(3, uintField),
  /** Invariant: a batch has at least one change, because a reader stores its position together with a change. */
  changes: required(4, listField(recordField(bucketChangeCodec))),
};

export type LogBatch = RecordOf<typeof batchFields>;
export const logBatchCodec = defineRecord('log batch', 1, batchFields);
/** Decodes a batch without its changes. */
export const batchHeaderDecoder = logBatchCodec.only('end', 'sinceMs', 'sinceRevision');

export function logBatchKey(bucket: BucketId, sequence: number): Uint8Array {
  const number = Buffer.alloc(8);
  number.writeBigUInt64BE(BigInt(sequence));
  return keyOf('bucketLog', idKey(bucket), number);
}

export const allLogBatches = rangeOf('bucketLog');

const headFields = {
  /**
   * The generation of the cursor under which the log began. If the cursor has another generation now, changes are
   * missing, and the log must begin again. Invariant: batches are appended only while the two are equal.
   */
  generation: required(1, idField<string>()),
  /**
   * The log has the batches after `start`, up to and including `end`. Invariant: `start` is not after `end`, and they
   * are the same position if they have the same sequence number.
   */
  start: required(2, logPositionField),
  end: required(3, logPositionField),
  /**
   * The writer skips the changes up to this revision. They are already logged, or they are older than the log, so that
   * their removals may have no tombstones.
   */
  afterRevision: required(4, uintField),
  /** The batches up to this sequence number no longer keep the blocks of deleted versions from being collected. */
  releasedTo: optional(5, uintField),
};

export type LogHead = RecordOf<typeof headFields>;
export const logHeadCodec = defineRecord('log head', 1, headFields);

export function logHeadKey(bucket: BucketId): Uint8Array {
  return keyOf('logHead', idKey(bucket));
}

export const allLogHeads = rangeOf('logHead');

const appendCodec = defineRecord('append to a log', 1, {
  bucket: required(1, idField<BucketId>()),
  number: required(2, uintField),
});

/** Every cursor begins with a revision (../positions.ts). The catalog keeps its change log after that revision. */
const cursorFields = {
  /** All changes up to this revision are logged. Invariant: within a generation, the cursor never moves back. */
  revision: required(1, uintField),
  /** The number of changes of the next revision that are already logged. */
  logged: required(2, uintField),
  /** A random id that is new whenever the cursor is created, because earlier changes may not have been logged. */
  generation: required(3, idField<string>()),
  /** Everything that was committed before this time is logged. */
  coveredMs: required(4, uintField),
  /** The logs that have grown most recently, each with the number of its last append, in ascending order. */
  recent: optional(5, listField(recordField(appendCodec))),
};

/** How far the writer of the bucket logs has read the catalog's change log. */
export type LogCursor = RecordOf<typeof cursorFields>;
export const logCursorCodec = defineRecord('cursor of the bucket logs', 1, cursorFields);
