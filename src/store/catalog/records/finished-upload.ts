/**
 * The result of a completed multipart upload. It is stored for a day, so that a client that missed the response can
 * repeat the request. A different completion of the same upload is rejected.
 */
import type { BucketId, UploadId } from '../../../contracts/storage/ids.ts';
import { bytesField, idField, recordField, textField, uintField } from '../codec/fields.ts';
import { idKey, keyOf, rangeOf } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import { uploadCodec } from './upload.ts';

const fields = {
  uploadId: required(1, idField<UploadId>()),
  bucketId: required(2, idField<BucketId>()),
  key: required(3, textField),
  finishedAtMs: required(4, uintField),
  /** SHA-256 of the completion request. */
  request: required(5, bytesField),
  /** The record of the resulting version, without its blocks and the digests of its parts. */
  version: required(6, bytesField),
  /** Policies judge a repeated completion by the upload's settings, as they judged the first one. */
  upload: optional(7, recordField(uploadCodec)),
};

export type FinishedUploadRecord = RecordOf<typeof fields>;
export const finishedUploadCodec = defineRecord('finished upload', 1, fields);

export function finishedUploadKey(upload: UploadId): Uint8Array {
  return keyOf('finished', idKey(upload));
}

export const allFinishedUploads = rangeOf('finished');
