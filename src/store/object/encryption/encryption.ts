/** What callers of the object API say and learn about encryption. */
import { CopysetError } from '../../../base/errors.ts';
import type { BucketEncryption, EncryptionRecord } from '../../catalog/records/encryption.ts';

export type { BucketEncryption };

/** How an object or an upload is encrypted. */
export type EncryptionInfo = Pick<EncryptionRecord, 'kind' | 'kmsKeyId' | 'hasBucketKey' | 'context'>;

/** The client's own key for SSE-C, with 32 bytes. It is never stored. */
export type CustomerKey = { readonly customerKey?: Uint8Array | undefined };

/** How a new object is to be encrypted. `customerKey` is set exactly if the kind is `sse-c`. */
export type EncryptionRequest = EncryptionInfo & CustomerKey;

export function encryptionInfo(record: EncryptionInfo | undefined): EncryptionInfo | undefined {
  if (record === undefined) return undefined;
  const { kind, kmsKeyId, hasBucketKey, context } = record;
  return { kind, kmsKeyId, hasBucketKey, context };
}

/** As in S3, the ETag is not an MD5 with SSE-KMS and SSE-C, because an MD5 would confirm a guess of the content. */
export function hidesMd5(encryption: EncryptionInfo | undefined): boolean {
  return encryption !== undefined && encryption.kind !== 'sse-s3';
}

/** Throws unless the client has sent a key exactly if the object needs one. */
export function requireCustomerKey(encryption: EncryptionInfo | undefined, { customerKey }: CustomerKey): void {
  const isNeeded = encryption?.kind === 'sse-c';
  if (isNeeded === (customerKey !== undefined)) return;
  const message = isNeeded
    ? 'The object was stored using a form of Server Side Encryption. The correct parameters must be provided to ' +
      'retrieve the object.'
    : 'The encryption parameters are not applicable to this object.';
  throw new CopysetError('request.invalid', message, { details: { what: 'customer-key' } });
}
