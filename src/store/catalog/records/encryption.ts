/** How an object is encrypted, and how a bucket encrypts new objects. */
import {
  bytesField,
  defineRecord,
  enumField,
  flagField,
  optional,
  type RecordOf,
  recordField,
  required,
  runsField,
  textField,
} from '../codec.ts';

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
