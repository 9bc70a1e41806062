/** Turns the commits of the catalog's change log into the changes that bucket logs store. */
import { compareBytes, hex } from '../../../base/bytes.ts';
import type { BucketId } from '../../../base/ids.ts';
import { keyPrefixes } from '../../../store/catalog/codec/keys.ts';
import { bucketCodec } from '../../../store/catalog/records/bucket.ts';
import type { BucketChange } from '../../../store/catalog/records/bucket-log.ts';
import { tombstoneCodec } from '../../../store/catalog/records/tombstone.ts';
import { versionCodec } from '../../../store/catalog/records/version.ts';
import type { Change, Put, Revision } from '../../../store/kv/kv.ts';

/** A record that a commit wrote, and that belongs in the log of `bucket` if the bucket has one. */
export type LoggedPut = Put & {
  readonly bucket: BucketId;
  readonly revision: Revision;
  /** The position of this put among those of its revision. */
  readonly index: number;
};

const versionPrefix = keyPrefixes.object.charCodeAt(0);
const tombstonePrefix = keyPrefixes.tombstone.charCodeAt(0);
const bucketPrefix = keyPrefixes.bucket.charCodeAt(0);

/**
 * Returns the versions, tombstones and bucket records that a revision wrote, always in the same order. The deletes of
 * the catalog are ignored, because every removal that matters has a tombstone.
 */
export function loggedPuts({ revision, puts }: Change): LoggedPut[] {
  return puts
    .filter(({ key }) => key[0] === versionPrefix || key[0] === tombstonePrefix || key[0] === bucketPrefix)
    .sort(inLogOrder)
    .map(({ key, value }, index) => {
      const bucket = key[0] === bucketPrefix ? bucketCodec.decode(value).id : (hex(key.subarray(1, 9)) as BucketId);
      return { key, value, bucket, revision, index };
    });
}

/**
 * Sorts by object, newest version first. The tombstone of an overwritten version therefore follows the version that
 * replaces it, so the object never disappears from a replica in between.
 */
function inLogOrder(left: Put, right: Put): number {
  return compareBytes(left.key.subarray(1), right.key.subarray(1)) || (right.key[0] ?? 0) - (left.key[0] ?? 0);
}

export function toBucketChange({ key, value }: Put): BucketChange {
  if (key[0] === versionPrefix) return { version: versionCodec.decode(value) };
  if (key[0] === bucketPrefix) return { settings: bucketCodec.decode(value) };
  const { key: objectKey, stamp, site } = tombstoneCodec.decode(value);
  return { removed: { key: objectKey, stamp, site } };
}
