/**
 * What an import reads from: a bucket of any S3 service, or a directory in HDFS. If an object was changed or deleted
 * after it was listed, reading it fails with `sourceChanged`.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { sha256 } from '../../base/hash/hash.ts';
import type { S3Checksum, S3NewObject, S3ObjectInfo, S3Path, S3Tags } from '../s3/client.ts';
import { hidesMd5, isMd5, type ObjectPart } from './checksums.ts';
import type { ByteRange } from './transfer.ts';

export type SourceVersion = {
  /** The version id, which is the string `null` for a version that was written without versioning. */
  readonly versionId: string;
  readonly isDeleteMarker: boolean;
  readonly bytes: number;
  /** The ETag, or an empty string if the source has no ETags. */
  readonly etag: string;
  readonly modifiedAtMs: number;
};

/**
 * An object at the source. `name` is relative to the imported prefix or directory. `versions` are sorted oldest first.
 */
export type SourceObject = {
  readonly name: string;
  readonly versions: readonly SourceVersion[];
  /** The error message for a directory that could not be listed. Such an entry has no versions. */
  readonly problem?: string;
};

export type ImportSource = {
  /** Whether objects can have older versions and delete markers. */
  readonly hasVersions: boolean;
  /** Whether an ETag of 32 hex digits is guaranteed to be the MD5 of the content. Only Copyset is trusted for this. */
  readonly hasMd5Etags: boolean;
  /** What the access key has not been allowed to read so far, such as tags. The copies lack this information. */
  readonly denied: ReadonlySet<string>;
  /** The address of the service, which distinguishes it from other services with the same bucket or directory names. */
  readonly server: string;
  urlOf(name: string): string;
  /** Rejects if the service no longer accepts the access key or the token. */
  checkKey(): Promise<void>;
  /** Lists the objects, sorted by the UTF-8 bytes of their names. */
  objects(options?: CallOptions): AsyncIterable<SourceObject>;
  /** Whether a version exists. The import uses this to double-check a version that is missing from the listing. */
  has(name: string, versionId: string): Promise<boolean>;
  /** Reads the headers, tags, encryption and stored checksum of a version. A small one may come with its content. */
  describe(
    name: string,
    version: SourceVersion,
  ): Promise<S3NewObject & { readonly checksum?: S3Checksum | undefined; readonly content?: Uint8Array | undefined }>;
  /** Reads the tags of a version. Returns undefined if the source does not support tags or denies access to them. */
  tagsOf(name: string, version: SourceVersion): Promise<S3Tags | undefined>;
  /** The parts of a multipart object. Returns undefined for other objects, which the import may split as it likes. */
  partsOf(name: string, version: SourceVersion): Promise<readonly ObjectPart[] | undefined>;
  read(name: string, version: SourceVersion, range: ByteRange): AsyncIterable<Uint8Array>;
};

/** What is needed to recognize the copies from a source. */
export type SourceNames = Pick<ImportSource, 'hasMd5Etags' | 'server' | 'urlOf'>;

/** What the copy of one version needs from its source. */
export type VersionSource = SourceNames &
  Pick<ImportSource, 'describe' | 'partsOf' | 'read'> & {
    /** Whether `read` verifies all that it returns. The content is then never read a second time to compare it. */
    readonly verifiesReads?: boolean;
  };

/**
 * The metadata field that marks every imported object. It contains the modification time, version id and ETag that the
 * object had at the source, and digests of the source's address and of the target bucket and key. A repeated import can
 * therefore recognize its own copies without any other records, even if a client has copied one of them to another key.
 *
 * Copyset removes the field from the uploads of other clients. Other services may preserve it when a client edits the
 * object, but a changed size or MD5 then reveals the edit.
 */
const field = 'copyset-source';
const maxMetadataBytes = 2048;
const maxTagBytes = 256;

/** Identifies the source version from which an object was imported. It is empty if another client wrote the object. */
export type Origin = string;

/** Where an import reads an object, and where it stores it. */
type Ends = { readonly source: SourceNames; readonly name: string; readonly target: S3Path };

export function originOf({ modifiedAtMs, versionId, etag }: SourceVersion, target: S3Path): Origin {
  return `modified=${new Date(modifiedAtMs).toISOString()} version=${versionId} etag=${etag} ${targetDigestOf(target)}`;
}

/**
 * Adds the origin field to an object's metadata. The field is omitted if it would exceed S3's limit for metadata, and
 * the object is then recognized by its ETag. That is not enough to refresh or delete it, so a cache uses a tag instead.
 */
export function withOrigin(
  { headers = {}, tags = {} }: S3NewObject,
  copy: Ends & { readonly origin: Origin; readonly version: SourceVersion; readonly isCache?: boolean },
): S3NewObject {
  const digests = `check=${checkOf(copy, copy.version.bytes)} server=${shortDigest(copy.source.server)}`;
  const metadata = { ...headers.metadata, [field]: `${copy.origin} ${digests}` };
  if (bytesOf(metadata) <= maxMetadataBytes) return { tags, headers: { ...headers, metadata } };
  return { tags: copy.isCache ? { [field]: metadata[field] } : tags, headers };
}

function bytesOf(metadata: Readonly<Record<string, string>> = {}): number {
  return Object.entries(metadata).reduce((sum, pair) => sum + utf8(pair.join('')).byteLength, 0);
}

/** Prepares an object of a cache for `readOrigin`. Its tags are read only if its metadata is nearly full. */
export async function withOriginFromTag(object: S3ObjectInfo, readTags: () => Promise<S3Tags>): Promise<S3ObjectInfo> {
  const { metadata } = object.headers;
  if (bytesOf(metadata) + field.length + maxTagBytes <= maxMetadataBytes) return object;
  return { ...object, headers: { metadata: { ...metadata, ...(await readTags()) } } };
}

/**
 * Reads the origin of an object. The result is empty unless an import from this source stored the object under this
 * very key.
 *
 * If the field names a different address, the object may come from another server, and must then be neither replaced
 * nor deleted. But the address may also be a former address of this source, so the origin is still accepted if it
 * matches one of the source's current `versions`.
 */
export function readOrigin(object: S3ObjectInfo, ends: Ends, versions: readonly SourceVersion[]): Origin {
  const [origin = '', check, server] = (object.headers.metadata?.[field] ?? '').split(/ (?:check|server)=/);
  const isOtherAddress = server !== shortDigest(ends.source.server);
  if (isOtherAddress && !versions.some((version) => originOf(version, ends.target) === origin)) return '';
  if (check !== checkOf(ends, object.bytes)) return '';
  const etag = / etag=(\S*)/.exec(origin)?.[1] ?? '';
  if (ends.source.hasMd5Etags && isMd5(etag) && etag !== object.etag && !hidesMd5(object.encryption)) return '';
  return origin.endsWith(targetDigestOf(ends.target)) ? origin : '';
}

/** The version id that the object had at the source. */
export function versionIdIn(origin: Origin): string {
  return / version=(\S*)/.exec(origin)?.[1] ?? 'null';
}

function targetDigestOf({ bucket, key }: S3Path): string {
  return `place=${shortDigest(`${bucket}/${key}`)}`;
}

/** The `check` value of the origin field, which is a digest of the object's path at the source and its size. */
function checkOf({ source, name }: Ends, bytes: number): string {
  return shortDigest(`${source.urlOf(name).replace(/^hdfs:\/\/[^/]*/, '')} ${bytes}`);
}

function shortDigest(text: string): string {
  return hex(sha256(utf8(text))).slice(0, 8);
}

export function sourceChanged(cause?: unknown): CopysetError {
  return new CopysetError('conflict', 'the source changed while it was copied', { cause, details: { what: 'source' } });
}

/**
 * Whether an object changed at the source during its copy. The report lists such objects as changed, whereas other
 * conflicts count as failures.
 */
export function isSourceChanged(error: unknown): boolean {
  return isCopysetError(error, 'conflict') && error.details.what === 'source';
}
