/**
 * The record of a bucket with all its settings, and the table that says which of them are copied where.
 *
 * A bucket is found by its name. Its content is stored under its id, so a later bucket of the same name inherits
 * nothing. Replicas, edges and restored buckets each get only some of the fields, which `fieldsFor` selects.
 */
import { cannedAcls, objectOwnerships } from '../../../contracts/s3/acl.ts';
import { codeOfClass, fragmentCount } from '../../../contracts/storage/erasure-code.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import {
  decodeOnce,
  defineRecord,
  enumField,
  flagField,
  idField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  textKey,
  textMapField,
  uintField,
} from '../codec.ts';
import { lockTermField } from './app-lock.ts';
import { bucketSitesField, rolesField } from './bucket-sites.ts';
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

const incompleteRestoreFields = {
  snapshot: required(1, textField),
  /** The number of versions that were left out. It is absent if the saved bucket was itself incomplete. */
  missingVersions: optional(2, uintField),
};

export type IncompleteRestore = RecordOf<typeof incompleteRestoreFields>;

const forkFields = {
  /** A random id. It stays the same in all sites, and in a restore under any name. */
  id: required(1, idField<string>()),
  /** The bucket and the prefix whose objects were copied. The fork has no other tie to them. */
  bucket: required(2, textField),
  prefix: required(3, textField),
  /** The moment at which the source had these objects. It is missing while the fork is being filled or removed. */
  atMs: optional(4, uintField),
  isReadOnly: optional(5, flagField),
};

export type BucketFork = RecordOf<typeof forkFields>;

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

/** contracts/checkpoints/contract.ts explains the fields. */
const checkpointRuleCodec = defineRecord('checkpoint rule', 1, {
  pattern: required(1, textField),
  keep: optional(3, uintField),
  every: optional(4, uintField),
  sites: optional(5, uintField),
  graceMs: optional(6, uintField),
  allowsSmaller: optional(7, flagField),
  cold: optional(8, flagField),
});

/** These fields mean the same as in the bucket's record. The write quorum follows from the bucket's. */
const coldPlacementCodec = defineRecord('cold placement', 1, {
  classId: required(1, uintField),
  copies: required(2, uintField),
});

/** Each field also has a row in `travel`. */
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
  /** Where this site stores the bucket's cold versions. See ../bucket-classes.ts. */
  cold: optional(152, recordField(coldPlacementCodec)),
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
  /** The restore that has left objects out, until an operator accepts that. */
  incompleteRestore: optional(161, recordField(defineRecord('incomplete restore', 1, incompleteRestoreFields))),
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
  /** The option `buckets` has created the bucket. See `isPlaceholder` in ../buckets.ts. */
  isFromOption: optional(97, flagField),
  /** This field is set if the bucket began as a fork. */
  fork: optional(150, recordField(defineRecord('fork', 1, forkFields))),
  /** The roles of a fork's source, until the fork has got roles of its own. */
  inheritedRoles: optional(151, rolesField),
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

/** Returns the class of a placement, which for a bucket is its ordinary one. Without a rule, it equals the copies. */
export function classOf({ classId, copies }: Pick<BucketRecord, 'classId' | 'copies'>): number {
  return classId ?? copies;
}

/** Returns the quorum with which a write waits for every copy or fragment of a block. */
export function fullQuorumOf(bucket: Pick<BucketRecord, 'classId' | 'copies'>): number {
  const code = codeOfClass(classOf(bucket));
  return code === undefined ? bucket.copies : fragmentCount(code);
}

export type Fork = BucketRecord & { readonly fork: BucketFork };

export function isFork(bucket: BucketRecord): bucket is Fork {
  return bucket.fork !== undefined;
}

/** A *partial* fork is being filled or removed. No client may read or write it, and no backup restores it. */
export function isPartialFork({ fork }: BucketRecord): boolean {
  return fork !== undefined && fork.atMs === undefined;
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

/** Says where a field of a bucket is copied to. A field without a row in `travel` does not compile. */
type Travel = {
  /**
   * The field is the same in all sites: only the home changes it, verification compares it, and a rejoin replaces it
   * with the home's value. Each site has its own value of any other field, and keeps that value at a rejoin.
   */
  readonly replica: boolean;
  /** Edges get the field. An edge is not trusted, so it gets only what it needs to answer reads. */
  readonly edge: boolean;
  /**
   * The local bucket in which a rejoin sets writes aside inherits the field. It gets no policy, because only the root
   * key may use it, and no rule that deletes. Its versions keep their own locks.
   */
  readonly setAside: boolean;
  /** A bucket that a restore or an undo creates under its original name gets the field. */
  readonly restore: boolean;
  /** A bucket that they create under another name gets the field. It must grant no access and send no events. */
  readonly renamedRestore: boolean;
};

const travel = {
  // What identifies the bucket. A new replica takes these fields from the home's offer, once.
  id: { replica: false, edge: true, setAside: false, restore: false, renamedRestore: false },
  name: { replica: false, edge: true, setAside: false, restore: false, renamedRestore: false },
  createdAtMs: { replica: false, edge: true, setAside: false, restore: true, renamedRestore: true },

  // How each site stores the bucket. A restore chooses anew, because the store's disks may be different.
  copies: { replica: false, edge: true, setAside: true, restore: false, renamedRestore: false },
  hasChosenCopies: { replica: false, edge: false, setAside: true, restore: false, renamedRestore: false },
  writeQuorum: { replica: false, edge: true, setAside: true, restore: false, renamedRestore: false },
  blockBytes: { replica: false, edge: true, setAside: true, restore: true, renamedRestore: true },
  classId: { replica: false, edge: false, setAside: true, restore: false, renamedRestore: false },
  cold: { replica: false, edge: false, setAside: true, restore: false, renamedRestore: false },
  formerClasses: { replica: false, edge: false, setAside: true, restore: false, renamedRestore: false },

  // A restore sets the quota when it ends, because setting a quota counts the objects. For the same reason, a standby
  // with automatic failover sets the home's quota itself (features/sites/link/follow-quota.ts).
  quotaBytes: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  isQuotaShared: { replica: true, edge: false, setAside: false, restore: false, renamedRestore: false },

  // What clients configure.
  versioning: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: true },
  tags: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
  policy: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: false },
  cors: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: true },
  publicAccessBlock: { replica: true, edge: true, setAside: true, restore: true, renamedRestore: true },
  lifecycle: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: true },
  acl: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: false },
  ownership: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: false },
  isOwnershipDeleted: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: true },
  md5Etags: { replica: true, edge: true, setAside: true, restore: true, renamedRestore: true },
  objectLock: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: true },
  lockPreparedAt: { replica: true, edge: false, setAside: false, restore: false, renamedRestore: false },
  encryption: { replica: true, edge: false, setAside: true, restore: true, renamedRestore: true },
  notifications: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: false },
  checkpointRules: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
  hubNamespaces: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },

  // What Copyset records for itself. The roles in `sites` have their own protocol.
  firstId: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: false },
  fork: { replica: true, edge: true, setAside: false, restore: true, renamedRestore: true },
  undoOf: { replica: true, edge: false, setAside: false, restore: false, renamedRestore: false },
  settingsCount: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
  ruleTeams: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
  lockTerm: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
  isRootOnly: { replica: false, edge: false, setAside: false, restore: true, renamedRestore: true },
  incompleteRestore: { replica: false, edge: false, setAside: false, restore: true, renamedRestore: true },
  isFromOption: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  sites: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  inheritedRoles: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  pendingQuotaBytes: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  pausedUntilMs: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  setAsideFrom: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  restore: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  unseenWrites: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },

  // The fields that only a newer release knows.
  unknownFields: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
} as const satisfies Record<keyof BucketRecord, Travel>;

type Field = keyof typeof travel;
type FieldFor<To extends keyof Travel> = { [F in Field]: (typeof travel)[F][To] extends true ? F : never }[Field];

const fieldNames = Object.keys(travel) as readonly Field[];

/** Returns the fields of one column. An unset field is included as undefined, so spreading the result clears it. */
export function fieldsFor<To extends keyof Travel>(to: To, bucket: BucketRecord): Pick<BucketRecord, FieldFor<To>> {
  const entries = fieldNames.filter((field) => travel[field][to]).map((field) => [field, bucket[field]]);
  return Object.fromEntries(entries);
}

/** Returns the settings that are the same in all sites. */
export function sharedSettings(bucket: BucketRecord) {
  return { ...fieldsFor('replica', bucket), unknownFields: bucket.unknownFields ?? [] };
}

/** The names of the settings that are the same in all sites. */
export const sharedFields: readonly Field[] = fieldNames.filter((field) => travel[field].replica);

type StoredAs = Pick<BucketRecord, 'copies' | 'hasChosenCopies' | 'writeQuorum' | 'blockBytes' | 'classId' | 'cold'>;

/** Returns the fields that say how this site stores a bucket, from an earlier record of it or from the defaults. */
export function storedAs({ copies, hasChosenCopies, writeQuorum, blockBytes, classId, cold }: StoredAs): StoredAs {
  return { copies, hasChosenCopies, writeQuorum, blockBytes, classId, cold };
}

/**
 * Returns the settings of a bucket that a restore or an undo creates from the record of an earlier one. Under another
 * name than its own, the bucket grants no access. A fork that was being removed returns as an ordinary bucket.
 */
export function settingsUnder(name: string, earlier: BucketRecord) {
  const saved = isPartialFork(earlier) ? { ...earlier, fork: undefined } : earlier;
  if (name === saved.name) return { ...fieldsFor('restore', saved), firstId: lastingIdOf(saved) };
  const policy = denialsFor(name, saved.policy);
  return { ...fieldsFor('renamedRestore', saved), policy, ownership: 'BucketOwnerEnforced' as const };
}

type Statement = Readonly<Record<string, unknown>>;

/**
 * Returns the statements of a stored policy that deny, for the bucket `name`, or undefined if there are none. Without
 * them, a key that may read all buckets could read the copy of what the original keeps from it.
 */
export function denialsFor(name: string, policy: string | undefined): string | undefined {
  const parsed = JSON.parse(policy ?? '{}') as { readonly Statement?: Statement | Statement[] };
  const rename = (arn: unknown) => String(arn).replace(/^arn:aws:s3:::[^/*]+/, `arn:aws:s3:::${name}`);
  const denials = [parsed.Statement ?? []].flat().filter(({ Effect }) => Effect === 'Deny');
  const Statement = denials.map((statement) => {
    const element = 'Resource' in statement ? 'Resource' : 'NotResource';
    return { ...statement, [element]: [statement[element]].flat().map(rename) };
  });
  return Statement.length === 0 ? undefined : JSON.stringify({ ...parsed, Statement });
}
