/** The calls that sites make about a bucket. Most go from the reader of a link to its source. */
import type { BucketId } from '../../../contracts/storage/ids.ts';
import {
  blockNameField,
  bytesField,
  defineRecord,
  enumField,
  flagField,
  idField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../../store/catalog/codec.ts';
import { bucketCodec } from '../../../store/catalog/records/bucket.ts';
import { logBatchCodec } from '../../../store/catalog/records/bucket-log.ts';
import { logPositionField, rolesField } from '../../../store/catalog/records/bucket-sites.ts';
import { versionCodec, versionNameCodec, versionNameFields } from '../../../store/catalog/records/version.ts';
import { copyStates } from '../replication.ts';

type Fields = Parameters<typeof defineRecord>[2];

export function question<Q extends Fields, A extends Fields>(name: string, request: Q, answer: A) {
  return {
    name,
    request: defineRecord(`${name} request`, 1, request),
    answer: defineRecord(`${name} answer`, 1, answer),
  };
}

const nameFields = { name: required(1, textField), id: required(2, idField<BucketId>()) };
export type BucketName = Pick<RecordOf<typeof nameFields>, 'name' | 'id'>;

/** roles/agree.ts explains why every call has the caller's roles. */
export const bucketFields = { ...nameFields, roles: required(20, rolesField) };
export type BucketRequest = Pick<RecordOf<typeof bucketFields>, 'name' | 'id' | 'roles'>;

/**
 * In a scan, each request has a position of the source's log that covers all earlier answers, and each answer has a
 * position that also covers that answer. The source refuses a position that is not from its history, so a scan notices
 * if the source is restored while it runs.
 */
const scanFields = { ...bucketFields, seen: optional(10, logPositionField) };
const seenFields = { seen: required(10, logPositionField) };

const copyFields = {
  ...bucketFields,
  state: required(3, enumField(copyStates)),
  /** The site's position in the log of `source`, and how many changes of the next batch it has, too. */
  applied: optional(4, logPositionField),
  appliedOfNext: required(5, uintField),
  /** See `LinkReport.floor`. */
  floor: optional(6, uintField),
};

/** A site's description of its own copy of a bucket. */
export type Copy = RecordOf<typeof copyFields>;

/**
 * Sends the caller's roles of some buckets, and returns the other site's copies of them. With `listsAll`, the answer
 * also has every other bucket whose roles list the caller. With `listsUnshared` too, it has all replicated buckets. The
 * positions in the answer are in the log of `source`, which is the caller by default.
 */
export const readCopies = question(
  'copies',
  {
    buckets: required(1, listField(recordField(defineRecord('roles of a bucket', 1, bucketFields)))),
    listsAll: required(2, flagField),
    source: optional(3, textField),
    listsUnshared: optional(4, flagField),
    isForFailover: optional(5, flagField),
  },
  { copies: required(1, listField(recordField(defineRecord('copy of a bucket', 1, copyFields)))) },
);

/**
 * Waits a few seconds until the other site has applied the caller's log up to `sequence`. The answer has that site's
 * position if it has come that far, and is empty if the caller should ask again. The call fails if the site's link has
 * stopped, has lost contact or is scanning, and if the site is unfit. With `needsAllData`, it also fails if the site
 * may have lost objects.
 */
export const awaitPosition = question(
  'await',
  { ...bucketFields, sequence: required(3, uintField), needsAllData: optional(4, flagField) },
  { applied: optional(1, logPositionField) },
);

/** Asks the home to list the caller as a writer, with a new ticket. */
export const enlistWriter = question('enlist', bucketFields, { roles: required(1, rolesField) });

/** Asks a site that has received more than the caller to force a failover. */
export const requestFailover = question('failover', bucketFields, { roles: required(1, rolesField) });

/**
 * Asks the home to make the caller the home. With `isTemporary`, the new roles remember the former home. Without
 * `abortsUploads`, the home refuses if it has an open upload that the caller lacks.
 */
export const requestHome = question(
  'hand-over',
  { ...bucketFields, isTemporary: optional(3, flagField), abortsUploads: optional(4, flagField) },
  { roles: required(1, rolesField) },
);

/** Asks the home which of its uploads and locks would end if the caller became the home now. */
export const readLostInMove = question('lost-in-move', bucketFields, {
  uploads: required(1, uintField),
  /** The keys of the first of these uploads. */
  keys: required(2, listField(textField)),
  locks: required(3, uintField),
});

/** The home asks its standby which of these uploads, parts and locks it has. They are named by their catalog keys. */
export const lookUpCopies = question(
  'lookup-copies',
  { ...bucketFields, keys: required(3, listField(bytesField)) },
  { states: required(1, listField(enumField(['stored', 'unknown']))) },
);

/**
 * The home asks a site to become a replica of the bucket. With `onlyChecks`, the site changes nothing. With `force`,
 * the site accepts even if it has an independent copy with objects.
 */
export const offerBucket = question(
  'offer',
  { bucket: required(1, recordField(bucketCodec)), onlyChecks: required(2, flagField), force: optional(3, flagField) },
  {},
);

/** The home asks a replica to catch up and delete its empty copy. */
export const deleteCopy = question('delete-copy', bucketFields, {});

/** Proves that the site answers. */
export const presence = question('presence', {}, {});

/**
 * Returns a position that covers everything that was committed before the call, the bucket's record at that position,
 * and the source's own position in the caller's log. With `beginsScan`, the source keeps its log after that position
 * for the caller. With `coversAllWriters`, the source first catches up with the other writers. Each side sends the
 * floor that it has recorded for the other side; see `LinkReport.floor`.
 */
export const readHead = question(
  'head',
  {
    ...scanFields,
    beginsScan: required(3, flagField),
    floor: optional(4, uintField),
    coversAllWriters: optional(5, flagField),
  },
  {
    ...seenFields,
    bucket: required(2, recordField(bucketCodec)),
    applied: optional(3, logPositionField),
    floor: optional(4, uintField),
  },
);

/** Returns the batches after a position. If there are none, the source waits for up to `waitMs`. */
export const readLog = question(
  'log',
  { ...scanFields, after: required(3, logPositionField), waitMs: required(4, uintField) },
  { isTrimmed: required(1, flagField), batches: required(2, listField(recordField(logBatchCodec))) },
);

const watchedFields = { id: required(1, idField<BucketId>()), nonce: required(2, idField<string>()) };

/** Returns the buckets whose logs do not end at the positions with these nonces. It waits a moment for one. */
export const watchLogs = question(
  'watch',
  { logs: required(1, listField(recordField(defineRecord('watched log', 1, watchedFields)))) },
  { changed: required(1, listField(idField<BucketId>())) },
);

const progressFields = {
  ...bucketFields,
  /** The reader has committed everything up to this position. */
  applied: optional(3, logPositionField),
  isScanning: required(4, flagField),
  /** The last watermark that the reader has received. It stands still during a scan. */
  watermarkMs: optional(5, uintField),
  leftVersions: required(6, uintField),
  leftBytes: required(7, uintField),
  periodMs: required(8, uintField),
  problem: optional(9, textField),
  savedBytes: optional(10, uintField),
  remedy: optional(11, textField),
  /** The reader cannot store the bucket; see roles/fitness.ts. */
  isUnfit: optional(12, flagField),
  arbiterProblem: optional(13, textField),
  hasColdFailure: optional(14, flagField),
};

export type Progress = RecordOf<typeof progressFields>;

/** Tells the source how far the reader has come. */
export const reportProgress = question('progress', progressFields, {
  watermarkMs: optional(2, uintField),
  pendingChanges: required(3, uintField),
  pendingBytes: required(4, uintField),
});

/** `after` is the catalog key of a version or a tombstone. It is the same in all sites. */
const pageFields = { ...scanFields, after: optional(3, bytesField) };

/** `isLast` ends the bucket. An empty page may never come, because clients can keep adding keys at the end. */
const answerOfPageFields = { ...seenFields, isLast: required(2, flagField) };

const versionPageFields = { ...pageFields, maxContentBytes: optional(4, uintField) };

/** Returns the next versions in key order. The page ends when their sizes reach `maxContentBytes`. */
export const readVersions = question('versions', versionPageFields, {
  ...answerOfPageFields,
  versions: required(1, listField(recordField(versionCodec))),
});

/** Returns the next tombstones in key order. */
export const readTombstones = question('tombstones', pageFields, {
  ...answerOfPageFields,
  removed: required(1, listField(recordField(versionNameCodec))),
});

/** Counts the next versions in key order. `last` is missing at the end of the bucket. */
export const countVersions = question('count', pageFields, {
  versions: required(1, uintField),
  bytes: required(2, uintField),
  last: optional(3, bytesField),
});

/**
 * Says for each version whether the source stores it, has its tombstone, or has neither. If the request names a
 * placement class, a version that is stored in a different class is `moved`.
 */
export const lookUpVersions = question(
  'lookup',
  { ...scanFields, versions: required(3, listField(recordField(versionNameCodec))), classId: optional(4, uintField) },
  {
    ...seenFields,
    states: required(1, listField(enumField(['stored', 'removed', 'unknown', 'moved']))),
    /** Whether the source has dropped tombstones that the caller lacked. */
    hasDropped: required(2, flagField),
  },
);

/** This long call fails if damage may hide records of the source's catalog. It precedes setting versions aside. */
export const confirmCatalog = question('confirm-catalog', bucketFields, {});

const placeFields = {
  ...versionNameFields,
  bucket: required(4, idField<BucketId>()),
  at: required(5, uintField),
  /** The pass of a read plan. See edge/site/read-plans.ts. */
  pass: optional(6, bytesField),
};

const placeField = recordField(defineRecord('place of a block', 1, placeFields));

const baseRangeFields = {
  name: required(1, blockNameField),
  /** The size of the whole block to which the range belongs. */
  bytes: required(2, uintField),
  from: required(3, uintField),
  to: required(4, uintField),
  /** An edge must name the place of this block too. It must be in the bucket of the wanted block. */
  of: optional(5, placeField),
};

export type BaseRange = RecordOf<typeof baseRangeFields>;
export const maxBaseRanges = 16;

export const wantedFields = {
  name: required(1, blockNameField),
  /** The placement class of the block in the source. */
  classId: required(2, uintField),
  /** The size of the block. The size of a manifest block is not known in advance. */
  bytes: optional(3, uintField),
  /** The caller already has the bytes before this offset. */
  from: required(4, uintField),
  /** An edge must name a version that contains the block, and the block's offset in that version. */
  of: optional(5, placeField),
  /** Similar bytes that the caller has; see differences/base.ts. */
  base: optional(6, listField(recordField(defineRecord('range of a base', 1, baseRangeFields)))),
  /** The source sends about this many bytes at most, and may send fewer. */
  maxBytes: optional(7, uintField),
  /** The caller has received wrong bytes for this block, so the source compares its fragments with its name. */
  isSuspect: optional(8, flagField),
};

export type WantedBlock = RecordOf<typeof wantedFields>;

/** Requests one block, or a bundle of small ones. blocks/answer.ts describes the answer. */
export const readBlocks = {
  name: 'blocks',
  request: defineRecord('blocks request', 1, {
    blocks: required(1, listField(recordField(defineRecord('wanted block', 1, wantedFields)))),
  }),
};
