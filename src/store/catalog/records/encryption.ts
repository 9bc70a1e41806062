/** How an object is encrypted, how a bucket encrypts new objects, and which master keys the store needs. */
import {
  bytesField,
  enumField,
  flagField,
  listField,
  recordField,
  runsField,
  textField,
  uintField,
} from '../codec/fields.ts';
import { keyOf } from '../codec/keys.ts';
import { decodeOnce, defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

const kindField = enumField(['sse-s3', 'sse-kms', 'sse-c']);

const kmsFields = {
  /** The id of the named key, as the client has spelled it. */
  kmsKeyId: optional(2, textField),
  /** S3 Bucket Keys were requested. This is only reported back. */
  hasBucketKey: optional(3, flagField),
};

const objectFields = {
  kind: required(1, kindField),
  ...kmsFields,
  /** The encryption context of SSE-KMS, as the client has sent it. */
  context: optional(4, textField),
  /** The content key, encrypted with the wrapping key. */
  wrappedKey: required(5, bytesField),
  /** The next two fields say which wrapping key that is. With SSE-C, both are missing. */
  masterKeyId: optional(6, textField),
  serviceKeyId: optional(7, textField),
  /** The parts were encrypted separately, and had these numbers. Without this field, the content is one stream. */
  partNumbers: optional(9, runsField(1)),
};

export type EncryptionRecord = RecordOf<typeof objectFields>;
export const encryptionField = recordField(defineRecord('encryption', 1, objectFields));

const bucketFields = {
  kind: optional(1, enumField(['sse-s3', 'sse-kms'])),
  ...kmsFields,
  /** Whether new objects may not use SSE-C. */
  blocksCustomerKeys: optional(4, flagField),
};

export type BucketEncryption = RecordOf<typeof bucketFields>;
export const bucketEncryptionField = recordField(defineRecord('encryption of a bucket', 1, bucketFields));

/** This record exists once the store has used encryption. It lists the master keys that its objects may need. */
export const usedKeysCodec = decodeOnce(
  defineRecord('used master keys', 1, {
    masterKeyIds: required(1, listField(textField)),
    /** A rewrap is checking whether these are still needed. A write that uses one adds it to the first list again. */
    retiringIds: optional(2, listField(textField)),
    /** How many rewraps have begun. */
    rewraps: optional(3, uintField),
  }),
);
export const usedKeysKey = keyOf('usedKeys');
