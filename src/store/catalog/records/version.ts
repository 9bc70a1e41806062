/**
 * The record of a version of an object, with its metadata and its blocks, and the tombstone that its removal can leave.
 * A small object lists its blocks in the record, and a large one refers to a manifest, which is a tree of references
 * that is stored as blocks. The versions of a key are sorted newest first.
 */
import { equalBytes, hex, successor } from '../../../base/bytes.ts';
import { cannedAcls } from '../../../contracts/s3/acl.ts';
import type { BucketId, UploadId } from '../../../contracts/storage/ids.ts';
import type { Put } from '../../kv/kv.ts';
import {
  type BlockRef,
  blockRefField,
  bytesField,
  checksumField,
  defineRecord,
  descendingKey,
  enumField,
  flagField,
  idField,
  idKey,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  required,
  runsField,
  terminator,
  textField,
  textKey,
  textMapField,
  uint16Key,
  uintField,
} from '../codec.ts';
import { encryptionField } from './encryption.ts';
import { versionLockField } from './object-lock.ts';

/** The fields that identify a version in its bucket, in every site. */
export const versionNameFields = {
  key: required(1, textField),
  /** Hybrid logical time: milliseconds × 1024 + counter. Increases with every version of a key. */
  stamp: required(2, uintField),
  /** Where the version was created: the node's number in the high byte, and the site's number in the low byte. */
  site: required(3, uintField),
};

export type VersionName = Pick<RecordOf<typeof versionNameFields>, 'key' | 'stamp' | 'site'>;
export const versionNameCodec = defineRecord('name of a version', 1, versionNameFields);

/** Returns the number of the site that wrote the version, or 0 if its bucket was not replicated then. */
export function siteNumberOf({ site }: Pick<VersionName, 'site'>): number {
  return site & 0xff;
}

const fields = {
  ...versionNameFields,
  /** The epoch of the bucket's home when the record was last changed. */
  homeEpoch: required(4, uintField),
  /** True for the version whose id in S3 is `null`. */
  isNull: required(5, flagField),
  isDeleteMarker: required(6, flagField),
  modifiedAtMs: required(7, uintField),
  bytes: required(8, uintField),
  /** The ETag is stored and replicated as it is, and never recomputed. */
  etag: required(9, textField),
  classId: required(10, uintField),
  /** The blocks of the content, in order. The list is empty if the version has a manifest or no content. */
  blocks: required(11, listField(blockRefField)),
  manifest: optional(12, blockRefField),
  /** Levels of the manifest; 1 means a single leaf. */
  manifestDepth: optional(13, uintField),
  /** Size of each part of a multipart object, in order. */
  partBytes: optional(35, runsField(0)),
  metadata: required(16, textMapField),
  contentType: optional(17, textField),
  contentEncoding: optional(18, textField),
  cacheControl: optional(19, textField),
  contentDisposition: optional(20, textField),
  contentLanguage: optional(21, textField),
  expires: optional(22, textField),
  /** Digests of the whole object that may be added later. */
  digests: optional(23, listField(bytesField)),
  /** Number of parts; missing if the object was not a multipart upload. Tags 14, 15 and 24 are reserved. */
  parts: optional(25, uintField),
  tags: optional(26, textMapField),
  checksum: optional(27, checksumField),
  /** The concatenated digests of the parts, if `checksum` is composite. */
  partDigests: optional(28, bytesField),
  /** The canned ACL of the version. The default is `private`. */
  acl: optional(29, enumField(cannedAcls)),
  websiteRedirect: optional(30, textField),
  /** The version belongs in the cold placement, in each site that has one. See ../bucket-classes.ts. */
  isCold: optional(77, flagField),
  /** How often the tags, the ACL, the lock or `isCold` have changed. Between sites, the higher count wins. */
  changeCount: optional(31, uintField),
  /** In a replicated bucket, the next two fields name the version that was current when this one was written. */
  parentStamp: optional(32, uintField),
  parentSite: optional(33, uintField),
  /** No older `null` version of the key has a higher stamp, so a search skips the versions in between. */
  maxNullStamp: optional(34, uintField),
  /** The retention and the legal hold. */
  lock: optional(45, versionLockField),
  /** If this is set, the blocks hold ciphertext, which is a little longer than `bytes`. */
  encryption: optional(40, encryptionField),
  /** Versions with the same id share their blocks, and count once against a quota. Only files of a hub have one. */
  contentId: optional(55, bytesField),
  /** In a version that was restored: the id of its original. In a rejoin's marker: the version that was removed. */
  undoOf: optional(70, textField),
  /** Only in a kept version (../kept.ts): when this site removed it. */
  removedAtMs: optional(71, uintField),
  /** Only in a bucket with a quota: the upload that has made this version, and whose result goes with it. */
  uploadId: optional(76, idField<UploadId>()),
};

export type VersionRecord = RecordOf<typeof fields>;
export const versionCodec = defineRecord('version', 1, fields);

/** Under a quota, each `contentId` adds an expectation, and a put or a delete, to a commit (../shared-content.ts). */
export const operationsPerContent = 2;

/** The fields that a listing of objects needs. */
export const listedVersionDecoder = versionCodec.only(
  'key',
  'isDeleteMarker',
  'modifiedAtMs',
  'bytes',
  'etag',
  'checksum',
  'metadata',
  'classId',
  'isCold',
);
export type ListedVersion = ReturnType<typeof listedVersionDecoder.decode>;

/** Decodes only the fields that reference the blocks of a version. */
export const contentDecoder = versionCodec.only('classId', 'blocks', 'manifest', 'manifestDepth');

/** The blocks of a version or a part. */
export type Content = {
  readonly classId: number;
  readonly blocks: readonly BlockRef[];
  readonly manifest?: BlockRef | undefined;
  readonly manifestDepth?: number | undefined;
};

export function hasNoBlocks({ blocks, manifest }: Content): boolean {
  return blocks.length === 0 && manifest === undefined;
}

export function haveSameBlocks(left: Content, right: Content): boolean {
  const describe = ({ classId, blocks, manifest }: Content) => [
    classId,
    manifest?.name,
    ...blocks.map(({ name }) => name),
  ];
  return describe(left).join() === describe(right).join();
}

export function isSameRecord(left: VersionRecord, right: VersionRecord): boolean {
  return equalBytes(versionCodec.encode(left), versionCodec.encode(right));
}

export function versionKey(bucket: BucketId, version: VersionName): Uint8Array {
  return keyOf('object', ...versionKeyParts(bucket, version));
}

/** The parts of the catalog key of a version, and of other records that belong to one version. */
export function versionKeyParts(bucket: BucketId, { key, stamp, site }: VersionName): Uint8Array[] {
  return [idKey(bucket), textKey(key), terminator, descendingKey(stamp), uint16Key(site)];
}

/** Extracts the bucket id from the catalog key of a version. */
export function bucketOfVersion(key: Uint8Array): BucketId {
  return hex(key.subarray(1, 9)) as BucketId;
}

/** Returns the catalog key that the version with this catalog key would have in another bucket. */
export function inBucket(bucket: BucketId, key: Uint8Array): Uint8Array {
  return keyOf('object', idKey(bucket), key.subarray(9));
}

/** The start of the range of older versions of the same key. */
export function olderThan(bucket: BucketId, version: VersionName): Uint8Array {
  return successor(versionKey(bucket, version));
}

/**
 * The range of all versions of an object key, newest first. Every catalog key in it is `versionTailBytes` longer than
 * `from`.
 */
export function versionsOf(bucket: BucketId, key: string): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('object', idKey(bucket), textKey(key), terminator);
}

/** The size of the stamp and the site, which end the catalog key of a version. */
export const versionTailBytes = 10;

/** All versions in a bucket, or those whose key starts with `prefix`. */
export function versionsIn(bucket: BucketId, prefix = ''): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('object', idKey(bucket), textKey(prefix));
}

export const allVersions = rangeOf('object');

/**
 * A tombstone records that a version of a replicated bucket was removed. Only a tombstone removes a version in another
 * site; the absence of a version never does. A site never has both a version and its tombstone, because one commit
 * replaces the former with the latter. features/sites/link/drop-tombstones.ts says when a tombstone may be dropped.
 */
const tombstoneFields = { ...versionNameFields, removedAtMs: required(4, uintField) };

export const tombstoneCodec = defineRecord('tombstone', 1, tombstoneFields);

export function tombstoneKey(bucket: BucketId, version: VersionName): Uint8Array {
  return keyOf('tombstone', ...versionKeyParts(bucket, version));
}

export function tombstonePut(bucket: BucketId, { key, stamp, site }: VersionName, removedAtMs: number): Put {
  const value = tombstoneCodec.encode({ key, stamp, site, removedAtMs: Math.floor(removedAtMs) });
  return { key: tombstoneKey(bucket, { key, stamp, site }), value };
}

export function tombstonesIn(bucket: BucketId): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('tombstone', idKey(bucket));
}
