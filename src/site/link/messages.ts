/** The calls that a replica makes to the home of a bucket, and the one call that the home makes. */
import type { BucketId } from '../../base/ids.ts';
import {
  blockNameField,
  bytesField,
  enumField,
  flagField,
  idField,
  listField,
  recordField,
  textField,
  uintField,
} from '../../catalog/codec/fields.ts';
import { defineRecord, optional, type RecordOf, required } from '../../catalog/codec/record.ts';
import { bucketCodec } from '../../catalog/records/bucket.ts';
import { logBatchCodec } from '../../catalog/records/bucket-log.ts';
import { bucketSitesField } from '../../catalog/records/bucket-sites.ts';
import { logPositionField } from '../../catalog/records/log-position.ts';
import { versionCodec, versionNameCodec } from '../../catalog/records/version.ts';

type Fields = Parameters<typeof defineRecord>[2];

function question<Q extends Fields, A extends Fields>(name: string, request: Q, answer: A) {
  return {
    name,
    request: defineRecord(`${name} request`, 1, request),
    answer: defineRecord(`${name} answer`, 1, answer),
  };
}

const bucketFields = { name: required(1, textField), id: required(2, idField<BucketId>()) };
export type BucketName = Pick<RecordOf<typeof bucketFields>, 'name' | 'id'>;

/**
 * A scan presents the position that covers what it has seen so far, and gets one that also covers the answer. The home
 * refuses a position that is not from its history, so a scan notices if the home is restored while it runs.
 */
const scanFields = { ...bucketFields, seen: optional(10, logPositionField) };
const seenFields = { seen: required(10, logPositionField) };

/** Lists the buckets of which the caller is a replica. */
export const listReplicated = question(
  'buckets',
  {},
  { buckets: required(1, listField(recordField(defineRecord('name of a bucket', 1, bucketFields)))) },
);

/**
 * The home asks a site to become a replica of the bucket. With `onlyChecks`, the site changes nothing. With `force`, it
 * gives up an independent copy that has objects.
 */
export const offerBucket = question(
  'offer',
  { bucket: required(1, recordField(bucketCodec)), onlyChecks: required(2, flagField), force: optional(3, flagField) },
  {},
);

/**
 * Returns a position that covers everything that was committed before the call, and the bucket's record there. With
 * `beginsScan`, the home keeps its log after that position for the caller.
 */
export const readHead = question(
  'head',
  { ...scanFields, beginsScan: required(3, flagField) },
  { ...seenFields, bucket: required(2, recordField(bucketCodec)) },
);

/** Returns the batches after a position. If there are none, the home waits for up to `waitMs`. */
export const readLog = question(
  'log',
  { ...scanFields, after: required(3, logPositionField), waitMs: required(4, uintField) },
  { isTrimmed: required(1, flagField), batches: required(2, listField(recordField(logBatchCodec))) },
);

const progressFields = {
  ...bucketFields,
  /** The replica has committed everything up to this position. */
  applied: optional(3, logPositionField),
  isScanning: required(4, flagField),
  /** The last watermark that the replica has received. It stands still during a scan. */
  watermarkMs: optional(5, uintField),
  leftVersions: required(6, uintField),
  leftBytes: required(7, uintField),
  periodMs: required(8, uintField),
  problem: optional(9, textField),
};

export type Progress = RecordOf<typeof progressFields>;

/** Tells the home how far the replica has come. If the replica was removed, `sites` no longer lists it. */
export const reportProgress = question('progress', progressFields, {
  sites: required(1, bucketSitesField),
  watermarkMs: optional(2, uintField),
  pendingChanges: required(3, uintField),
  pendingBytes: required(4, uintField),
});

/** `after` is the catalog key of a version. It is the same in all sites. */
const pageFields = { ...scanFields, after: optional(3, bytesField) };

/** Returns the next versions in key order. An empty page ends the bucket. */
export const readVersions = question('versions', pageFields, {
  ...seenFields,
  versions: required(1, listField(recordField(versionCodec))),
});

/** Counts the next versions in key order. `last` is missing at the end of the bucket. */
export const countVersions = question('count', pageFields, {
  versions: required(1, uintField),
  bytes: required(2, uintField),
  last: optional(3, bytesField),
});

/**
 * Says for each version whether the home stores it, has its tombstone, or has neither. If the request has a placement
 * class, a version that is stored in another one is `moved`.
 */
export const lookUpVersions = question(
  'lookup',
  { ...scanFields, versions: required(3, listField(recordField(versionNameCodec))), classId: optional(4, uintField) },
  { ...seenFields, states: required(1, listField(enumField(['stored', 'removed', 'unknown', 'moved']))) },
);

const wantedFields = {
  name: required(1, blockNameField),
  /** The placement class of the block in the home. */
  classId: required(2, uintField),
  /** The size of the block. The size of a manifest block is not known in advance. */
  bytes: optional(3, uintField),
  /** The caller already has the bytes before this offset. */
  from: required(4, uintField),
};

export type WantedBlock = RecordOf<typeof wantedFields>;

/**
 * Requests blocks. The answer is a stream with these fields for each block:
 *
 *     size     4 bytes, big-endian: the size of the whole block, or `unavailableSize` if the home cannot read it
 *     content  the bytes from the requested offset to the end of the block
 */
export const readBlocks = {
  name: 'blocks',
  request: defineRecord('blocks request', 1, {
    blocks: required(1, listField(recordField(defineRecord('wanted block', 1, wantedFields)))),
  }),
};

export const sizeFieldBytes = 4;
export const unavailableSize = 0xffff_ffff;
