/**
 * The state of each target: how far its copy has come, what it has under each key, and which keys must be compared
 * again.
 */
import {
  defineRecord,
  enumField,
  flagField,
  idKey,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  required,
  textField,
  textKey,
  uintField,
} from '../../store/catalog/codec.ts';
import { stateOfTarget } from '../../store/catalog/records/attachment.ts';

/** All other records begin with the id of their target. */
export const allTargetStates = rangeOf('target', textKey('s'));

export function statesOfTarget(id: string) {
  return rangeOf('target', textKey('s'), idKey(id));
}

export function targetOfState(key: Uint8Array): string {
  return Buffer.from(key.subarray(2, 10)).toString('hex');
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
  return stateOfTarget(id, 'p').from;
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
  return stateOfTarget(id, 'c', key).from;
}

export function copiesAt(id: string) {
  return stateOfTarget(id, 'c');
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
  return stateOfTarget(id, 'r', key).from;
}

export function retriesAt(id: string) {
  return stateOfTarget(id, 'r');
}
