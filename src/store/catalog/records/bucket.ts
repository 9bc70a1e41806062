/** A bucket and its settings. It is found by name; its content is stored under its id. */

import { cannedAcls, objectOwnerships } from '../../../contracts/s3/acl.ts';
import { codeOfClass, fragmentCount } from '../../../contracts/storage/erasure-code.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import {
  enumField,
  flagField,
  idField,
  listField,
  recordField,
  textField,
  textMapField,
  uintField,
} from '../codec/fields.ts';
import { keyOf, rangeOf, textKey } from '../codec/keys.ts';
import { decodeOnce, defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import { lockTermField } from './app-lock.ts';
import { bucketSitesField } from './bucket-sites.ts';
import { bucketEncryptionField } from './encryption.ts';
import { lifecycleCodec } from './lifecycle.ts';
import { objectLockField } from './object-lock.ts';

const restoreFields = {
  snapshot: required(1, textField),
  /** The name of the bucket in the snapshot, and the prefix of the objects that are restored. */
  bucket: required(2, textField),
  prefix: required(3, textField),
  /** The repository from which the last attempt has read, with the parameters that are needed to open it. */
  url: required(4, textField),
};

export type BucketRestore = RecordOf<typeof restoreFields>;

const notificationFields = {
  id: required(1, textField),
  webhook: required(2, textField),
  arn: required(3, textField),
  events: required(4, listField(textField)),
  prefix: optional(5, textField),
  suffix: optional(6, textField),
};

const unseenWriteFields = {
  /** A random id, which is replaced whenever another write is added to the entry. */
  id: required(1, idField<string>()),
  /** The site that has answered the write. */
  site: required(2, textField),
  key: required(3, textField),
  isPrefix: optional(4, flagField),
};

export type UnseenWrite = RecordOf<typeof unseenWriteFields>;

/** contracts/hub/namespaces.ts explains these fields. */
const hubNamespaceFields = {
  name: required(1, textField),
  state: required(2, enumField(['local', 'upstream', 'mixed'])),
  by: optional(3, textField),
};

const hubNamespacesFields = {
  entries: required(1, listField(recordField(defineRecord('namespace in a hub', 1, hubNamespaceFields)))),
  isRestricted: optional(2, flagField),
};

/** Each field also has a row in ../bucket-travel.ts. */
/** contracts/checkpoints/contract.ts explains the fields. */
const checkpointRuleCodec = defineRecord('checkpoint rule', 1, {
  pattern: required(1, textField),
  keep: optional(3, uintField),
  every: optional(4, uintField),
  sites: optional(5, uintField),
  graceMs: optional(6, uintField),
  allowsSmaller: optional(7, flagField),
});

const fields = {
  id: required(1, idField<BucketId>()),
  name: required(2, textField),
  createdAtMs: required(3, uintField),
  /** The id of the original, if a restore or an undo has created this bucket under the original's name. */
  firstId: optional(83, idField<BucketId>()),
  /** The lasting id of a deleted bucket, if an undo has brought it back as this one, under another name. */
  undoOf: optional(131, idField<BucketId>()),
  /** The number of replicas of each block (M). A coded bucket has m+1, which survive as many lost disks. */
  copies: required(4, uintField),
  /** An operator has named `copies` for this bucket, so the store never changes it. */
  hasChosenCopies: optional(104, flagField),
  /** The number of replicas that must be durable before a write is acknowledged (W). */
  writeQuorum: required(5, uintField),
  /** The size of the blocks into which objects are split. */
  blockBytes: required(6, uintField),
  md5Etags: required(7, flagField),
  /** The versioning state. The default is `never`. */
  versioning: optional(8, enumField(['never', 'enabled', 'suspended'])),
  tags: optional(9, textMapField),
  /** Policy, CORS configuration and public access block as the client sent them. */
  policy: optional(10, textField),
  cors: optional(11, textField),
  publicAccessBlock: optional(12, textField),
  lifecycle: optional(36, recordField(lifecycleCodec)),
  /** The canned ACL of the bucket. The default is `private`. */
  acl: optional(13, enumField(cannedAcls)),
  /** The object ownership setting. The default is BucketOwnerPreferred. */
  ownership: optional(14, enumField(objectOwnerships)),
  /** Limit for the logical bytes of all versions. */
  quotaBytes: optional(15, uintField),
  /** Writes are refused until this time, because the objects are being counted for a new quota. */
  pausedUntilMs: optional(16, uintField),
  /** The first quota, while the versions are being counted for it. See ../quota-count.ts. */
  pendingQuotaBytes: optional(82, uintField),
  /** An operator has set or removed the quota under automatic failover. See features/sites/link/follow-quota.ts. */
  isQuotaShared: optional(140, flagField),
  /** The placement class of the bucket. It is set only if the bucket has a placement rule or an erasure code. */
  classId: optional(17, uintField),
  /** The classes in which the bucket had data when its placement last changed. See catalog/used-classes.ts. */
  formerClasses: optional(63, listField(uintField)),
  /** The ownership controls were deleted. `ownership` is then ObjectWriter, which has the same effect. */
  isOwnershipDeleted: optional(18, flagField),
  /** This field is set if the bucket is or once was replicated. */
  sites: optional(19, bucketSitesField),
  /** Only the root key may use the bucket. */
  isRootOnly: optional(20, flagField),
  /** The bucket holds the writes that a rejoin has set aside from the bucket with this id. */
  setAsideFrom: optional(58, idField<BucketId>()),
  /** How often the settings that all sites share have changed while the bucket was replicated. */
  settingsCount: optional(21, uintField),
  /** The restore that has created this bucket, until it has ended. Meanwhile, clients cannot add versions. */
  restore: optional(22, recordField(defineRecord('restore of a bucket', 1, restoreFields))),
  /** This field is set once an application has asked for a lock in the bucket. */
  lockTerm: optional(30, lockTermField),
  /** This field is set if the bucket has object lock, which cannot be turned off. */
  objectLock: optional(33, objectLockField),
  /**
   * The `settingsCount` at which the home began to turn object lock on. See features/sites/roles/enable-object-lock.ts.
   */
  lockPreparedAt: optional(34, uintField),
  /** The encryption of new objects whose requests ask for none. */
  encryption: optional(31, bucketEncryptionField),
  /** The rules that select which events are sent to which webhook. */
  notifications: optional(39, listField(recordField(defineRecord('notification rule', 1, notificationFields)))),
  /** The forwarded writes that this site's copy may still lack. See features/sites/link/unseen-keys.ts. */
  unseenWrites: optional(50, listField(recordField(defineRecord('unseen write', 1, unseenWriteFields)))),
  /** Which namespaces of repositories are local. */
  hubNamespaces: optional(55, recordField(defineRecord('namespaces of a hub', 1, hubNamespacesFields))),
  checkpointRules: optional(66, listField(recordField(checkpointRuleCodec))),
  /** For each kind of rules, the team that last stored one. */
  ruleTeams: optional(91, textMapField),
  /** The option `buckets` has created the bucket. See ../placeholders.ts. */
  isFromOption: optional(97, flagField),
};

export type BucketRecord = RecordOf<typeof fields>;
const definition = defineRecord('bucket', 1, fields);

export const bucketCodec = decodeOnce(definition);

/** Skips what tenants can make large, so that their settings do not slow down the listings of other teams. */
export const listedBucketDecoder = definition.without(
  'lifecycle',
  'notifications',
  'checkpointRules',
  'policy',
  'cors',
  'tags',
);

/** Returns the placement class of new objects. Without a placement rule, the class id equals the number of copies. */
export function classOf({ classId, copies }: Pick<BucketRecord, 'classId' | 'copies'>): number {
  return classId ?? copies;
}

/** Returns the quorum with which a write waits for every copy or fragment of a block. */
export function fullQuorumOf(bucket: Pick<BucketRecord, 'classId' | 'copies'>): number {
  const code = codeOfClass(classOf(bucket));
  return code === undefined ? bucket.copies : fragmentCount(code);
}

/** Returns the id that the bucket keeps in all sites and through restores. A later bucket of its name has another. */
export function lastingIdOf({ id, firstId }: BucketRecord): BucketId {
  return firstId ?? id;
}

export function bucketKey(name: string): Uint8Array {
  return keyOf('bucket', textKey(name));
}

export const bucketRange = rangeOf('bucket');

/** Returns the quota that was requested last, whether it is in force or pending. */
export function requestedQuota({ quotaBytes, pendingQuotaBytes }: BucketRecord): number | undefined {
  return pendingQuotaBytes ?? quotaBytes;
}

/** Whether commits that change the bucket's versions need further operations for a quota. */
export function tracksUsage(bucket: BucketRecord): boolean {
  return requestedQuota(bucket) !== undefined;
}

/** The settings that cause background work. */
export const ruleKinds = ['lifecycle', 'checkpointRules', 'notifications'] as const;

/** Returns the team that is charged for applying these rules. The server's own rules count as the root key's. */
export function teamOfRules({ ruleTeams }: BucketRecord, kind: (typeof ruleKinds)[number]): string {
  return ruleTeams?.[kind] ?? 'root';
}
