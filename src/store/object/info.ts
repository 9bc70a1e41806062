/** Converts catalog records into the objects that the API returns. */

import { memoize } from '../../base/collections/memoize.ts';
import { CopysetError } from '../../base/errors.ts';
import { isHeaderName, isHeaderText } from '../../base/net/header-syntax.ts';
import { showsAsCold } from '../catalog/bucket-classes.ts';
import { removesOnlyAtHome } from '../catalog/object-lock.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import type { VersionRecord } from '../catalog/records/version.ts';
import { versionIdOf } from '../catalog/stamps.ts';
import type { PartRecord, UploadRecord } from '../catalog/uploads.ts';
import { encryptionInfo } from './encryption/encryption.ts';
import { withExpiration } from './lifecycle-info.ts';
import { bucketSitesInfo } from './replication-info.ts';
import type {
  BucketInfo,
  ListedBucket,
  ObjectHeaders,
  ObjectInfo,
  PartInfo,
  RangeRequest,
  ReadRange,
  Tags,
  UploadInfo,
} from './store.ts';

export function bucketInfo(bucket: BucketRecord): BucketInfo {
  const { copies, writeQuorum, blockBytes, md5Etags, policy, cors, publicAccessBlock } = bucket;
  const { ownership = 'BucketOwnerPreferred' } = bucket;
  return {
    id: bucket.id,
    name: bucket.name,
    createdAtMs: bucket.createdAtMs,
    options: { copies, writeQuorum, blockBytes, md5Etags },
    versioning: bucket.versioning ?? 'never',
    tags: bucket.tags ?? {},
    acl: bucket.acl ?? 'private',
    ownership: bucket.isOwnershipDeleted && ownership === 'ObjectWriter' ? undefined : ownership,
    documents: { policy, cors, publicAccessBlock },
    encryption: bucket.encryption,
    isRootOnly: bucket.isRootOnly,
    objectLock: bucket.objectLock,
    removesOnlyAtHome: removesOnlyAtHome(bucket) || undefined,
    hubNamespaces: bucket.hubNamespaces,
    ...bucketSitesInfo(bucket),
  };
}

export function listedBucket(bucket: BucketRecord): ListedBucket {
  const { name, createdAtMs, replicaOf } = bucketInfo(bucket);
  return { name, createdAtMs, replicaOf };
}

export function objectInfo(bucket: BucketRecord, version: VersionRecord): ObjectInfo {
  const info = (bucket.versioning ?? 'never') === 'never' ? infoOfOnly(version) : infoOfVersion(version);
  return info.isCold && !showsAsCold(bucket, version) ? { ...info, isCold: false } : info;
}

/** Describes a version that was just written. Unlike `objectInfo`, it does not cache the result. */
export function newObjectInfo(bucket: BucketRecord, version: VersionRecord): ObjectInfo {
  const info = infoOf(version, (bucket.versioning ?? 'never') === 'never' ? undefined : versionIdOf(version));
  return withExpiration(info, bucket, version);
}

const infoOfOnly = memoize((version: VersionRecord) => infoOf(version, undefined));
const infoOfVersion = memoize((version: VersionRecord) => infoOf(version, versionIdOf(version)));

/** Describes a version without the record of its bucket. */
export function infoOf(version: VersionRecord, versionId: string | undefined): ObjectInfo {
  return {
    key: version.key,
    bytes: version.bytes,
    etag: version.etag,
    modifiedAtMs: version.modifiedAtMs,
    headers: headersOf(version),
    partBytes: version.partBytes ?? [],
    checksum: version.checksum,
    partDigests: version.partDigests,
    tags: version.tags ?? {},
    acl: version.acl ?? 'private',
    lock: version.lock,
    encryption: encryptionInfo(version.encryption),
    isCold: version.isCold,
    versionId,
  };
}

export function partInfo({ number, bytes, etag, modifiedAtMs, checksum }: PartRecord): PartInfo {
  return { number, bytes, etag, modifiedAtMs, checksum };
}

export function uploadInfo(upload: UploadRecord): UploadInfo {
  const { id, key, startedAtMs, checksumKind, checksumType, acl, tags, lock, isInternal, isCold } = upload;
  const isAnnounced = checksumKind !== undefined && checksumType !== undefined;
  const checksum = isAnnounced ? { kind: checksumKind, type: checksumType } : undefined;
  const encryption = encryptionInfo(upload.encryption);
  return { id, key, startedAtMs, acl, tags, lock, checksum, encryption, isInternal, isCold };
}

export function haveSameTags(left: Tags | undefined, right: Tags): boolean {
  const entries = Object.entries(left ?? {});
  return entries.length === Object.keys(right).length && entries.every(([name, value]) => right[name] === value);
}

/**
 * Returns the headers that a record stores, without those that HTTP cannot carry. Records from other sites and from
 * backups have not passed this server's HTTP parser, and an invalid header must not make their objects unreadable.
 */
export function headersOf(source: ObjectHeaders): ObjectHeaders {
  return {
    contentType: ifValid(source.contentType),
    contentEncoding: ifValid(source.contentEncoding),
    cacheControl: ifValid(source.cacheControl),
    contentDisposition: ifValid(source.contentDisposition),
    contentLanguage: ifValid(source.contentLanguage),
    expires: ifValid(source.expires),
    websiteRedirect: ifValid(source.websiteRedirect),
    metadata: withValidNames(source.metadata),
  };
}

function ifValid(text: string | undefined): string | undefined {
  return text !== undefined && isHeaderText(text) ? text : undefined;
}

/** The values of user metadata need no check, because they are encoded before they are sent. */
function withValidNames(metadata: ObjectHeaders['metadata']): ObjectHeaders['metadata'] {
  const isValid = (name: string) => name === '' || isHeaderName(name);
  if (Object.keys(metadata).every(isValid)) return metadata;
  return Object.fromEntries(Object.entries(metadata).filter(([name]) => isValid(name)));
}

/** Converts a requested range into [from, to) of an object, or rejects it (RFC 9110, section 14.1.2). */
export function resolveRange(
  range: RangeRequest | undefined,
  bytes: number,
): { readonly from: number; readonly to: number } {
  if (range === undefined) return { from: 0, to: bytes };
  const from = range.kind === 'from' ? range.first : Math.max(bytes - range.bytes, 0);
  const to = range.kind === 'from' && range.last !== undefined ? Math.min(range.last + 1, bytes) : bytes;
  if (from < to) return { from, to };
  throw new CopysetError('request.invalid', `the range is outside the object, which has ${bytes} bytes`, {
    details: { what: 'range', bytes },
  });
}

type Sized = { readonly bytes: number; readonly partBytes: readonly number[] };

/** Works like `resolveRange`, but also accepts the number of a part. */
export function resolveReadRange(
  range: ReadRange | undefined,
  { bytes, partBytes }: Sized,
): { readonly from: number; readonly to: number } {
  // S3 answers a request for the last bytes of an empty object with the whole object.
  if (range?.kind === 'suffix' && range.bytes > 0 && bytes === 0) return { from: 0, to: 0 };
  if (range?.kind !== 'part') return resolveRange(range, bytes);
  const sizes = partBytes.length === 0 ? [bytes] : partBytes;
  const size = sizes[range.number - 1];
  if (size === undefined) {
    throw new CopysetError('request.invalid', `the object has no part ${range.number}`, { details: { what: 'part' } });
  }
  const from = sizes.slice(0, range.number - 1).reduce((sum, each) => sum + each, 0);
  return { from, to: from + size };
}
