/** Says for every field of a bucket's record where it is copied to. A field without a row does not compile. */
import type { BucketRecord } from './records/bucket.ts';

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
  undoOf: { replica: true, edge: false, setAside: false, restore: false, renamedRestore: false },
  settingsCount: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
  ruleTeams: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
  lockTerm: { replica: true, edge: false, setAside: false, restore: true, renamedRestore: true },
  isRootOnly: { replica: false, edge: false, setAside: false, restore: true, renamedRestore: true },
  isFromOption: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
  sites: { replica: false, edge: false, setAside: false, restore: false, renamedRestore: false },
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

const fields = Object.keys(travel) as readonly Field[];

/** Returns the fields of one column. An unset field is included as undefined, so spreading the result clears it. */
export function fieldsFor<To extends keyof Travel>(to: To, bucket: BucketRecord): Pick<BucketRecord, FieldFor<To>> {
  const entries = fields.filter((field) => travel[field][to]).map((field) => [field, bucket[field]]);
  return Object.fromEntries(entries);
}

/** Returns the settings that are the same in all sites. */
export function sharedSettings(bucket: BucketRecord) {
  return { ...fieldsFor('replica', bucket), unknownFields: bucket.unknownFields ?? [] };
}

/** The names of the settings that are the same in all sites. */
export const sharedFields: readonly Field[] = fields.filter((field) => travel[field].replica);

type StoredAs = Pick<BucketRecord, 'copies' | 'hasChosenCopies' | 'writeQuorum' | 'blockBytes' | 'classId'>;

/** Returns the fields that say how this site stores a bucket, from an earlier record of it or from the defaults. */
export function storedAs({ copies, hasChosenCopies, writeQuorum, blockBytes, classId }: StoredAs): StoredAs {
  return { copies, hasChosenCopies, writeQuorum, blockBytes, classId };
}
