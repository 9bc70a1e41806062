/**
 * A share of a bucket's quota. The free space is divided among several shares and each write usually takes its bytes
 * from only one, so concurrent writes rarely change the same record. Buckets without a quota have no shares.
 * Shares come in pages of 16, and only large sites have more than one page (quota-pages.ts).
 */
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { defineRecord, idKey, keyOf, optional, type RecordOf, rangeOf, required, uintField } from '../codec.ts';

const fields = {
  /** The free space in this share. The free space of all shares adds up to the quota minus the usage. */
  freeBytes: required(1, uintField),
  /**
   * The amount by which the bucket exceeds its quota. Only the first share has this field. While it is positive, no
   * share has free space.
   */
  excessBytes: optional(2, uintField),
  /** The number of objects in the bucket is the sum of `added` minus the sum of `removed` over all shares. */
  added: required(3, uintField),
  removed: required(4, uintField),
  /** The number of pages, if there are several. Only the first share of the first page has this field. */
  pages: optional(6, uintField),
};

export type QuotaShare = RecordOf<typeof fields>;
export const quotaShareCodec = defineRecord('quota share', 1, fields);

/** There are enough shares for many concurrent writers, and few enough that one commit can change all of them. */
export const quotaShareCount = 16;

/** The keys of all further pages sort after those of the first page. */
function shareKey(bucket: BucketId, page: number, at: number): Uint8Array {
  return keyOf('quota', idKey(bucket), page === 0 ? Uint8Array.of(at) : Uint8Array.of(quotaShareCount, page, at));
}

export function quotaShareKeys(bucket: BucketId, page = 0): readonly Uint8Array[] {
  return Array.from({ length: quotaShareCount }, (_, at) => shareKey(bucket, page, at));
}

export function quotaPageOf(bucket: BucketId, page: number): { from: Uint8Array; to: Uint8Array } {
  return { from: shareKey(bucket, page, 0), to: shareKey(bucket, page, quotaShareCount) };
}

export function quotaSharesOf(bucket: BucketId): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('quota', idKey(bucket));
}
