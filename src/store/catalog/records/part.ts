/** A part of a multipart upload. It references its blocks until the upload is completed or aborted. */
import type { BucketId, UploadId } from '../../../contracts/storage/ids.ts';
import {
  blockRefField,
  bytesField,
  checksumField,
  flagField,
  idField,
  listField,
  textField,
  uintField,
} from '../codec/fields.ts';
import { idKey, keyOf, rangeOf, uint16Key } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

const fields = {
  uploadId: required(1, idField<UploadId>()),
  bucketId: required(2, idField<BucketId>()),
  /** The object key, needed to find the upload. */
  key: required(3, textField),
  number: required(4, uintField),
  bytes: required(5, uintField),
  etag: required(6, textField),
  modifiedAtMs: required(7, uintField),
  classId: required(8, uintField),
  blocks: required(9, listField(blockRefField)),
  manifest: optional(10, blockRefField),
  manifestDepth: optional(11, uintField),
  checksum: optional(12, checksumField),
  /** The part has data of another site, and belongs to no upload; see features/sites/blocks/early-parts.ts. */
  isEarly: optional(13, flagField),
  /** The early part belongs to a version that its source has committed. */
  isOfVersion: optional(14, flagField),
  /** The same as in the upload. */
  isLogged: optional(15, flagField),
  /** The source has announced this early part for an upload that is still open there. */
  isAnnounced: optional(16, flagField),
  /** The CRC64NVME from which the default checksum of the object is computed. Clients do not see it. */
  crc64: optional(20, bytesField),
};

export type PartRecord = RecordOf<typeof fields>;
export const partCodec = defineRecord('part', 1, fields);

export function partKey(upload: UploadId, number: number): Uint8Array {
  return keyOf('part', idKey(upload), uint16Key(number));
}

export function partsOf(upload: UploadId): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('part', idKey(upload));
}

export const allParts = rangeOf('part');
