/** Says how many versions with one content id are charged to a bucket's quota as one. See ../shared-content.ts. */
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { defineRecord, idKey, keyOf, rangeOf, required, uintField } from '../codec.ts';

export const contentCountCodec = defineRecord('count of shared content', 1, { versions: required(1, uintField) });

export function contentCountKey(bucket: BucketId, contentId: Uint8Array): Uint8Array {
  return keyOf('contentCount', idKey(bucket), contentId);
}

export function contentCountsOf(bucket: BucketId): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('contentCount', idKey(bucket));
}
