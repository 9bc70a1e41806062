/** A multipart upload that is neither completed nor aborted. */

import { utf8 } from '../../../base/bytes.ts';
import { cannedAcls } from '../../../contracts/s3/acl.ts';
import type { BucketId, UploadId } from '../../../contracts/storage/ids.ts';
import {
  checksumKindField,
  checksumTypeField,
  enumField,
  flagField,
  idField,
  recordField,
  textField,
  textMapField,
  uintField,
} from '../codec/fields.ts';
import { idKey, keyOf, rangeOf, terminator } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import { encryptionField } from './encryption.ts';
import { versionLockField } from './object-lock.ts';

const fenceFields = { name: required(1, textField), token: required(2, uintField) };

const reservedIdFields = { stamp: required(1, uintField), site: required(2, uintField) };

const fields = {
  id: required(1, idField<UploadId>()),
  bucketId: required(2, idField<BucketId>()),
  key: required(3, textField),
  startedAtMs: required(4, uintField),
  metadata: required(5, textMapField),
  contentType: optional(6, textField),
  contentEncoding: optional(7, textField),
  cacheControl: optional(8, textField),
  contentDisposition: optional(9, textField),
  contentLanguage: optional(10, textField),
  expires: optional(11, textField),
  tags: optional(12, textMapField),
  /** The checksum algorithm that the parts use. */
  checksumKind: optional(13, checksumKindField),
  checksumType: optional(14, checksumTypeField),
  /**
   * Set while the upload is being completed or aborted. A part that arrives during that time clears the flag, which
   * reopens the upload.
   */
  isCompleting: optional(15, flagField),
  /**
   * How often a part has reopened the upload. Without this counter, a second completion could restore the earlier bytes
   * of this record, and a completion that had read an outdated list of parts would succeed.
   */
  reopened: optional(16, uintField),
  /** The canned ACL of the resulting object. The default is `private`. */
  acl: optional(17, enumField(cannedAcls)),
  /** The placement class of all parts, which is the class that the bucket had when the upload began. */
  classId: optional(18, uintField),
  websiteRedirect: optional(19, textField),
  /** Only the server itself may store parts and complete the upload. */
  isInternal: optional(20, flagField),
  /** The upload and its new parts go into the bucket's log, because the bucket has or had a standby. */
  isLogged: optional(21, flagField),
  /** A standby has lacked the upload, so the log gets every change of this record. */
  isResent: optional(22, flagField),
  /** The version id that completions announce to their clients, so that a repeated one announces the same. */
  reservedId: optional(25, recordField(defineRecord('reserved id', 1, reservedIdFields))),
  /** The upload can be completed only while this lock is held. */
  fence: optional(30, recordField(defineRecord('fence', 1, fenceFields))),
  /** The retention and the legal hold of the resulting object. */
  lock: optional(45, versionLockField),
  /** All parts are encrypted with the content key in this field. */
  encryption: optional(40, encryptionField),
};

export type UploadRecord = RecordOf<typeof fields>;
export const uploadCodec = defineRecord('upload', 1, fields);

export function uploadKey(bucket: BucketId, key: string, id: UploadId): Uint8Array {
  return keyOf('upload', idKey(bucket), utf8(key), terminator, idKey(id));
}

/** All uploads in a bucket, or those whose key starts with `prefix`. */
export function uploadsIn(bucket: BucketId, prefix = ''): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('upload', idKey(bucket), utf8(prefix));
}

export const allUploads = rangeOf('upload');
