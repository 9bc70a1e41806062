/** The records of foreign targets. src/features/targets explains how they are used. */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { enumField, flagField, idField, listField, textField, uintField } from '../codec/fields.ts';
import { idKey, keyOf, rangeOf, textKey } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

const targetFields = {
  /** A target gets a new id whenever it moves to another site. */
  id: required(1, idField<string>()),
  name: required(2, textField),
  bucket: required(3, textField),
  bucketId: required(4, idField<BucketId>()),
  prefix: required(5, textField),
  /** A directory or a URL. It names the file with the credentials, and contains no secret. */
  url: required(6, textField),
  deletes: required(7, flagField),
  overwrites: required(8, flagField),
  /** How many scans operators have asked for. */
  scans: required(9, uintField),
  bytesPerSecond: optional(10, uintField),
  /** The next two fields are set once the target has moved. The list has only the latest ids. */
  firstId: optional(11, idField<string>()),
  formerIds: optional(12, listField(idField<string>())),
  /** What the copies of encrypted objects are. Without this field they are plain text, which nobody has accepted. */
  encrypted: optional(13, enumField(['encrypted', 'plain-text'])),
};

export type TargetRecord = RecordOf<typeof targetFields>;
export const targetCodec = defineRecord('target', 1, targetFields);
export const allTargets = rangeOf('target', textKey('n'));

/** Returns the id by which all sites know the target. */
export function firstIdOf({ id, firstId = id }: TargetRecord): string {
  return firstId;
}

export function targetKey(name: string): Uint8Array {
  return keyOf('target', textKey('n'), textKey(name));
}

/** All other records begin with the id of their target. */
export const allTargetStates = rangeOf('target', textKey('s'));

export function statesOfTarget(id: string) {
  return rangeOf('target', textKey('s'), idKey(id));
}

export function targetOfState(key: Uint8Array): string {
  return Buffer.from(key.subarray(2, 10)).toString('hex');
}

function stateRange(id: string, kind: string, key = '') {
  return rangeOf('target', textKey('s'), idKey(id), textKey(kind), textKey(key));
}

/** The value is a random token. Every commit of a run expects its own token, so only the newest run can commit. */
export function targetRunKey(id: string): Uint8Array {
  return stateRange(id, 't').from;
}

const progressFields = {
  /** The changes up to this revision are copied, or have a retry record, or are left to the running scan. */
  revision: required(1, uintField),
  incarnation: required(2, textField),
  /** The value of the target's `scans` when the last scan began. */
  scans: required(3, uintField),
  /** While a scan runs, this is the last object key that it has finished. */
  scanAfter: optional(4, textField),
  /** The next two times are 0 if they are unknown. `TargetStatus` explains them and the counts. */
  watermarkMs: required(5, uintField),
  handledMs: required(6, uintField),
  pendingObjects: required(7, uintField),
  pendingBytes: required(8, uintField),
  uncopiedObjects: required(9, uintField),
  trouble: optional(10, enumField(['unreachable', 'full', 'read-only', 'paused'])),
  problem: optional(11, textField),
  /** What `problem` advises. */
  remedy: optional(12, enumField(['remove'])),
  /** Whether changes were lost during the running scan, so that another one must follow it. */
  scansAgain: optional(13, flagField),
};

export type TargetProgress = RecordOf<typeof progressFields>;
export const targetProgressCodec = defineRecord('progress of a target', 1, progressFields);

export function targetProgressKey(id: string): Uint8Array {
  return stateRange(id, 'p').from;
}

const copyFields = {
  key: required(1, textField),
  /** The version that the target has. The field is missing while the outcome of a write or delete is unknown. */
  version: optional(2, textField),
  /** The next two fields describe the object that was last seen to be written. See `Found` in src/features/targets. */
  origin: optional(3, textField),
  etag: optional(4, textField),
  /** The origins of the writes that were begun, and may have arrived or may still arrive. */
  attempts: optional(5, listField(textField)),
  /** The next two fields describe an unfinished multipart upload at the target. */
  uploadId: optional(6, textField),
  uploadVersion: optional(7, textField),
};

/** What Copyset has written to the target under one object key. */
export type CopyRecord = RecordOf<typeof copyFields>;
export const copyCodec = defineRecord('copy at a target', 1, copyFields);

export function copyKey(id: string, key: string): Uint8Array {
  return stateRange(id, 'c', key).from;
}

export function copiesAt(id: string) {
  return stateRange(id, 'c');
}

const retryFields = {
  key: required(1, textField),
  dueMs: required(2, uintField),
  /** When a request was last sent whose outcome is unknown. */
  doubtMs: optional(3, uintField),
  /** Why the object is not copied. The next two fields are set together with this one. */
  problem: optional(4, textField),
  /** The target lacks no change of the key from before this time. */
  sinceMs: optional(5, uintField),
  failures: optional(6, uintField),
  /** Whether the problem is an unknown object with this name, which `--overwrite` would replace. */
  isNameTaken: optional(7, flagField),
};

/** An object key that must be compared again later. */
export type RetryRecord = RecordOf<typeof retryFields>;
export const retryCodec = defineRecord('retry at a target', 1, retryFields);

export function retryKey(id: string, key: string): Uint8Array {
  return stateRange(id, 'r', key).from;
}

export function retriesAt(id: string) {
  return stateRange(id, 'r');
}

/** What the `targets` module does for a target that comes from another site. Both calls reject with the obstacle. */
export type TargetChecks = {
  /**
   * Checks that this site reaches the target's destination, and that no other target is in the way. It writes nothing.
   */
  check(target: TargetRecord, options: CallOptions): Promise<void>;
  /** Prepares the destination for the target's new id, which also shows that this site may write there. */
  prepare(target: TargetRecord, options: CallOptions): Promise<void>;
};
