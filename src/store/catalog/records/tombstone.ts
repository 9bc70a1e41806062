/**
 * A tombstone records that a version of a replicated bucket was removed. Only a tombstone removes a version in another
 * site; the absence of a version never does. A site never has both a version and its tombstone, because one commit
 * replaces the former with the latter. features/sites/link/drop-tombstones.ts says when a tombstone may be dropped.
 */
import type { BucketId } from '../../../contracts/storage/ids.ts';
import type { Put } from '../../kv/kv.ts';
import { uintField } from '../codec/fields.ts';
import { idKey, keyOf, rangeOf } from '../codec/keys.ts';
import { defineRecord, required } from '../codec/record.ts';
import { type VersionName, versionKeyParts, versionNameFields } from './version.ts';

const fields = { ...versionNameFields, removedAtMs: required(4, uintField) };

export const tombstoneCodec = defineRecord('tombstone', 1, fields);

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
