/** The lifecycle rules of a bucket, which are part of its record, and the state of the job that applies them. */
import type { BucketId } from '../../../contracts/storage/ids.ts';
import {
  bytesField,
  defineRecord,
  enumField,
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
  textMapField,
  uintField,
} from '../codec.ts';

const ruleFields = {
  id: required(1, textField),
  isEnabled: required(2, flagField),
  /** The element in which the client wrote the filter. Tools such as Terraform expect to read the same form back. */
  form: required(3, enumField(['Prefix', 'Filter', 'And'])),
  /** The next four fields are the filter. A version must meet all of them. */
  prefix: optional(4, textField),
  tags: optional(5, textMapField),
  largerThanBytes: optional(6, uintField),
  smallerThanBytes: optional(7, uintField),
  /** Current versions expire at this age, or from this date on. */
  expireAfterDays: optional(8, uintField),
  expireAtMs: optional(9, uintField),
  /** Whether a delete marker is removed when it is the only version of its key. */
  removesExpiredMarkers: optional(10, flagField),
  /** A noncurrent version is deleted this long after it was replaced, unless it is one of the newest few. */
  noncurrentDays: optional(11, uintField),
  keptNoncurrentVersions: optional(12, uintField),
  abortUploadsAfterDays: optional(13, uintField),
  /** Current versions become cold at this age, or from this date on. */
  coldAfterDays: optional(14, uintField),
  coldAtMs: optional(15, uintField),
  /** A noncurrent version becomes cold this long after it was replaced, unless it is one of the newest few. */
  noncurrentColdDays: optional(16, uintField),
  hotNoncurrentVersions: optional(17, uintField),
};

export type LifecycleRule = RecordOf<typeof ruleFields>;

const fields = {
  rules: required(1, listField(recordField(defineRecord('lifecycle rule', 1, ruleFields)))),
  /** Both values mean the same for `STANDARD_IA`, but Terraform waits until it can read the setting back. */
  minTransitionSize: optional(2, enumField(['all_storage_classes_128K', 'varies_by_storage_class'])),
};

export type Lifecycle = RecordOf<typeof fields>;
export const lifecycleCodec = defineRecord('lifecycle configuration', 1, fields);

const passFields = {
  bucketId: required(1, idField<BucketId>()),
  /** A digest of the settings with which the pass began. If they change, a new pass begins. */
  settings: required(2, bytesField),
  startedAtMs: required(3, uintField),
  /** The pass has handled this object key and all earlier ones. */
  after: optional(4, textField),
  endedAtMs: optional(5, uintField),
  /** When a pass last ended. Until one has, it is the time at which the first one began. */
  upToDateAtMs: required(6, uintField),
  scannedVersions: required(7, uintField),
  /** The versions and delete markers that were removed, and the objects that got a delete marker. */
  expiredVersions: required(8, uintField),
  deletedBytes: required(9, uintField),
  abortedUploads: required(10, uintField),
  /** The versions that were due, but that object lock or a commit protects. */
  protectedVersions: required(11, uintField),
  /** Why the last attempt to continue has failed. */
  problem: optional(12, textField),
  /** The versions that were made cold. */
  coldVersions: optional(13, uintField),
  coldBytes: optional(14, uintField),
};

/** The running or the latest pass over a bucket. */
export type LifecyclePass = RecordOf<typeof passFields>;
export const lifecyclePassCodec = defineRecord('lifecycle pass', 1, passFields);

export function lifecyclePassKey(bucket: BucketId): Uint8Array {
  return keyOf('lifecyclePass', idKey(bucket));
}

export const allLifecyclePasses = rangeOf('lifecyclePass');
