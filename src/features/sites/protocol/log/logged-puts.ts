/** Selects the operations of a commit that belong in the logs of buckets, and turns them into changes. */
import { compareBytes, hex } from '../../../../base/bytes.ts';
import { type BucketId, idBytes, type UploadId } from '../../../../contracts/storage/ids.ts';
import { keyPrefixes, type RecordKind } from '../../../../store/catalog/codec.ts';
import { appLockCodec } from '../../../../store/catalog/records/app-lock.ts';
import { bucketCodec } from '../../../../store/catalog/records/bucket.ts';
import type { BucketChange } from '../../../../store/catalog/records/bucket-log.ts';
import { tombstoneCodec, versionCodec, versionKey } from '../../../../store/catalog/records/version.ts';
import { finishedUploadCodec, partCodec, uploadCodec, uploadKey } from '../../../../store/catalog/uploads.ts';
import type { Change, Put, Revision } from '../../../../store/kv/kv.ts';

/** A record that a commit wrote or deleted, and that belongs in the log of `bucket` if the bucket has one. */
export type LoggedPut = {
  readonly key: Uint8Array;
  /** A deleted record has no value. */
  readonly value: Uint8Array | undefined;
  /** For the version that a completion has made: the upload that has ended in the same commit. */
  readonly endedUpload: BucketChange['endedUpload'];
  /** About the size of the change in the log. */
  readonly bytes: number;
  readonly bucket: BucketId;
  readonly revision: Revision;
  /** The position of this put among those of its revision. */
  readonly index: number;
};

type Operation = Pick<LoggedPut, 'key' | 'value'>;

/** Most keys begin with their kind and the id of their bucket. */
const nameOffset = 1 + idBytes;

function isOfKind(key: Uint8Array, kind: RecordKind): boolean {
  return key[0] === keyPrefixes[kind].charCodeAt(0);
}

/**
 * Returns what a revision has done to versions, tombstones, buckets, uploads and locks, always in the same order. The
 * deletes of versions are ignored, because every removal that matters has a tombstone.
 */
export function loggedPuts({ revision, puts, deletes }: Change): LoggedPut[] {
  // A completion is a single change, so that no commit of a standby can have the version without the end of the upload.
  const completions = completionsIn(puts);
  const completed = new Set(completions.values().map(({ ofUpload }) => ofUpload));
  const ends = deletes
    .filter((key) => isOfKind(key, 'upload') || (isOfKind(key, 'appLock') && key.byteLength > nameOffset))
    .filter((key) => !completed.has(hex(key)))
    .map((key) => ({ key, value: undefined }));
  return [...puts.filter(isLogged), ...ends].sort(inLogOrder).map(({ key, value }, index) => {
    const endedUpload = completions.size === 0 ? undefined : completions.get(hex(key))?.endedUpload;
    const bytes = (value ?? key).byteLength + (endedUpload === undefined ? 0 : key.byteLength);
    return { key, value, endedUpload, bytes, bucket: bucketOf({ key, value }), revision, index };
  });
}

/**
 * Returns the completions of a revision by the keys of their versions, in hex. A revision can have several, because
 * etcd gets independent commits in one transaction.
 */
function completionsIn(puts: readonly Put[]) {
  const entries = puts
    .filter(({ key }) => isOfKind(key, 'finished'))
    .map(({ value }) => {
      const { bucketId, key, uploadId: id, request, version } = finishedUploadCodec.decode(value);
      const completion = { endedUpload: { id, key, request }, ofUpload: hex(uploadKey(bucketId, key, id)) };
      return [hex(versionKey(bucketId, versionCodec.decode(version))), completion] as const;
    });
  return new Map(entries);
}

const partFlags = partCodec.only('isLogged', 'bucketId');
const uploadFlags = uploadCodec.only('isLogged', 'isResent', 'isCompleting', 'reopened');

/** The record of an upload or a lock is logged when it begins, and again only if a standby has lacked it. */
function isLogged({ key, value }: Put): boolean {
  if (isOfKind(key, 'part')) return partFlags.decode(value).isLogged === true;
  if (isOfKind(key, 'appLock') && key.byteLength > nameOffset) {
    const { renewals, isResent } = appLockCodec.decode(value);
    return renewals === 0 || isResent === true;
  }
  if (!isOfKind(key, 'upload')) return isOfKind(key, 'object') || isOfKind(key, 'tombstone') || isOfKind(key, 'bucket');
  const upload = uploadFlags.decode(value);
  if (upload.isResent === true) return true;
  return upload.isLogged === true && upload.isCompleting !== true && upload.reopened === undefined;
}

function bucketOf({ key, value }: Operation): BucketId {
  if (value !== undefined && isOfKind(key, 'bucket')) return bucketCodec.decode(value).id;
  if (value !== undefined && isOfKind(key, 'part')) return partFlags.decode(value).bucketId;
  return hex(key.subarray(1, nameOffset)) as BucketId;
}

/**
 * Sorts by object, newest version first. The tombstone of an overwritten version therefore follows the version that
 * replaces it, so the object never disappears from a replica in between.
 */
function inLogOrder(left: Operation, right: Operation): number {
  return compareBytes(left.key.subarray(1), right.key.subarray(1)) || (right.key[0] ?? 0) - (left.key[0] ?? 0);
}

export function toBucketChange({ key, value, endedUpload }: LoggedPut): BucketChange {
  if (value === undefined) return toEnd(key);
  if (isOfKind(key, 'object')) return { version: versionCodec.decode(value), endedUpload };
  if (isOfKind(key, 'bucket')) return { settings: bucketCodec.decode(value) };
  if (isOfKind(key, 'upload')) return { upload: uploadCodec.decode(value) };
  if (isOfKind(key, 'part')) return { part: partCodec.decode(value) };
  if (isOfKind(key, 'appLock')) return { lock: appLockCodec.decode(value) };
  const { key: objectKey, stamp, site } = tombstoneCodec.decode(value);
  return { removed: { key: objectKey, stamp, site } };
}

/** Reverses `appLockKey` or `uploadKey`. */
function toEnd(key: Uint8Array): BucketChange {
  if (isOfKind(key, 'appLock')) return { endedLock: Buffer.from(key.subarray(nameOffset)).toString() };
  const id = hex(key.subarray(-idBytes)) as UploadId;
  return { endedUpload: { id, key: Buffer.from(key.subarray(nameOffset, -idBytes - 1)).toString() } };
}
