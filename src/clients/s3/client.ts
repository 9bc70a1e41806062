/**
 * The S3 client that the command line and S3 volumes use, for any S3 endpoint. We wrote our own client because the
 * official SDK needs nine times as much CPU time for a 4 KiB PUT.
 *
 * - Integrity: the endpoint verifies the SHA-256 of a body in memory and of each chunk of a stream (over TLS a stream
 *   is sent unsigned). A response body that is shorter than announced is an error.
 * - Retries: connection failures, timeouts, 429, 500, 502, 503, 504, SlowDown and ConditionalRequestConflict are
 *   retried with exponential backoff and jitter; Retry-After is respected. The body of a `get` is not retried: the
 *   caller must request the remaining range. A retry can see the effect of its own first attempt: if a conditional put
 *   fails with `precondition_failed`, or `completeUpload` or `abortUpload` fails with `not_found`, check the current
 *   state.
 * - Regions: a bucket in another region is found from the first refusal, and remembered.
 * - Limits: `maxConnections` requests run in parallel and `maxWaiting` wait; further ones get `busy`. XML documents
 *   have a maximum size. A `get` holds its connection until its chunks are read or aborted, and times out if the caller
 *   does not start reading within `stallTimeoutMs`.
 * - Errors: `not_found` (`details.what`: bucket, object, upload), `already_exists`, `not_empty`, `precondition_failed`,
 *   `conflict`, `access.denied`, `busy` (throttled), `disk.full`, `request.*` (`details.what`: `range`), `unsupported`,
 *   `not_serving` (no response, or only 5xx), `timeout`, `closed` (lost connection, or this client was closed).
 *   `details.s3` is the error code of the endpoint, `details.status` the HTTP status. Messages contain no secrets.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { jobPatienceMs } from '../../base/async/retry.ts';
import type { Clock } from '../../base/clock.ts';
import type { CopysetError } from '../../base/errors.ts';
import type { BlockMemory } from '../../base/memory/block-memory.ts';
import type { ProxyVariables } from '../../base/net/proxy.ts';
import type { Random } from '../../base/random.ts';
import type { CheckpointRequests, CheckpointRuleChange } from '../../contracts/checkpoints/contract.ts';
import type { ChecksumKind } from '../../contracts/s3/checksum.ts';
import type { VersionLock } from '../../contracts/s3/object-lock.ts';

/** Objects up to this size are kept in memory, and can share a request. */
export const maxSmallBytes = 256 * 1024;

export type S3Path = { readonly bucket: string; readonly key: string };
export type S3UploadPath = S3Path & { readonly uploadId: string };

/**
 * `open` is called for each attempt, and for a checksum if the bucket demands one. It must return the same data every
 * time.
 */
export type S3StreamBody = { readonly bytes: number; readonly open: () => AsyncIterable<Uint8Array> };
export type S3Body = Uint8Array | readonly Uint8Array[] | S3StreamBody;

/** A non-empty byte range: either [from, to), where `to` defaults to the end, or the last `lastBytes` bytes. */
export type S3Range = { readonly from: number; readonly to?: number } | { readonly lastBytes: number };

export type S3ObjectHeaders = {
  readonly contentType?: string;
  readonly contentEncoding?: string;
  readonly cacheControl?: string;
  readonly contentDisposition?: string;
  readonly contentLanguage?: string;
  readonly expires?: string;
  readonly websiteRedirect?: string;
  /** User metadata (the x-amz-meta-* headers). The keys are lower-case names without that prefix. */
  readonly metadata?: Readonly<Record<string, string>>;
};

export type S3Tags = Readonly<Record<string, string>>;

/**
 * A checksum that the endpoint verifies and stores with an object or a part. Endpoints that do not support checksums
 * ignore it. If `parts` is set, this is a composite checksum, computed over the digests of that many parts.
 */
export type S3Checksum = { readonly kind: ChecksumKind; readonly digest: Uint8Array; readonly parts?: number };
/** The checksum that each part of an upload will have. `isComposite` is false if CRCs are combined into one. */
export type S3UploadChecksum = { readonly kind: ChecksumKind; readonly isComposite: boolean };
type WithChecksum = { readonly checksum?: S3Checksum | undefined };
/** The MD5 of the body in hex digits, which the endpoint verifies. */
type WithMd5 = { readonly md5?: string | undefined };

/** Preconditions. `ifNoneMatch: '*'` requires that the object does not exist. Some endpoints ignore preconditions. */
export type S3Condition = {
  readonly ifNoneMatch?: '*';
  readonly ifMatch?: string;
  /** Send `ifMatch` without quotes, which violates the standard but is what Ceph expects for writes. */
  readonly unquotedEtags?: boolean;
};
/** Without `encryption`, the object gets the default of its bucket. */
export type S3Encryption = Pick<S3ObjectInfo, 'encryption' | 'kmsKeyId'>;
export type S3NewObject = S3Encryption & {
  readonly headers?: S3ObjectHeaders;
  readonly tags?: S3Tags;
  /** Asks for the storage class `STANDARD_IA`. Copyset ignores that in a bucket without a cold placement. */
  readonly isCold?: boolean | undefined;
  /** A `put` of a stream with a lock should have `md5` or `checksum`, which saves a second read. */
  readonly lock?: VersionLock | undefined;
};
export type S3CopyOptions = CallOptions & Omit<S3NewObject, 'tags'>;
/** `onEncryption` gets the server-side encryption that the response names, if any. */
export type S3WriteOptions = CallOptions &
  WithChecksum &
  WithMd5 & { readonly onEncryption?: (encryption: string) => void };
export type S3PutOptions = S3WriteOptions & S3Condition & S3NewObject;

/** Without `versionId`, a call applies to the current version. */
export type S3VersionOptions = CallOptions & { readonly versionId?: string };

export type S3GetBytesOptions = S3VersionOptions & {
  readonly range?: S3Range;
  readonly ifMatch?: string;
  readonly maxBytes: number;
  /** The pool from which the buffer for the data is taken. */
  readonly memory?: Pick<BlockMemory, 'take'> | undefined;
};

export type S3HeadOptions = S3VersionOptions & {
  /** A part number of a multipart object. If it is set, `bytes` and `checksum` in the result describe that part. */
  readonly part?: number;
  /** Asks for the stored checksum. */
  readonly withChecksum?: boolean;
  /** Makes a Copyset replica ask the home site of the bucket. */
  readonly atHome?: boolean;
};

/** If `etag` is set and differs from the ETag of the source, the copy fails with `precondition_failed`. */
export type S3CopySource = S3Path & {
  readonly etag?: string;
  readonly versionId?: string;
  /** The size of the source, if it is known. Only a small one is copied in a batch. */
  readonly bytes?: number;
};

/** The properties of an object. Throughout this API, ETags have no surrounding quotes. */
export type S3ObjectInfo = WithChecksum & {
  readonly bytes: number;
  readonly etag: string;
  /** The modification time, rounded to whole seconds because that is the resolution of HTTP dates. */
  readonly modifiedAtMs: number;
  readonly headers: S3ObjectHeaders;
  readonly tagCount: number;
  /** The server-side encryption, such as `AES256` or `aws:kms`. The ETag of an encrypted object may not be its MD5. */
  readonly encryption?: string | undefined;
  /** The key of the encryption `aws:kms`. */
  readonly kmsKeyId?: string | undefined;
  /** Set if the storage class is `STANDARD_IA`. */
  readonly isCold?: true;
  /** Set if the response has a version id, which means that the bucket has or has had versioning. */
  readonly hasVersionId?: true;
  /** In a replicated bucket of Copyset: the sites that are known to have the version, and the number of all sites. */
  readonly durableIn?: readonly string[];
  readonly siteCount?: number;
};

/** `from` is the position of the first chunk in the object, `bytes` the total length of the chunks. */
export type S3GetResult = {
  readonly info: S3ObjectInfo;
  readonly from: number;
  readonly bytes: number;
  readonly chunks: AsyncIterable<Uint8Array>;
  /** The time of the response by the endpoint's clock, in whole seconds. */
  readonly answeredAtMs?: number | undefined;
};

export type S3Bucket = { readonly name: string; readonly createdAtMs: number };
export type S3ListedObject = {
  readonly key: string;
  readonly bytes: number;
  readonly etag: string;
  readonly modifiedAtMs: number;
  /** Set if the storage class is `STANDARD_IA`. Listings of versions leave it out. */
  readonly isCold?: true;
};
/** `versionId` is `null` for versions that were written without versioning. Delete markers have no size and no ETag. */
export type S3ListedVersion = S3ListedObject & { readonly versionId: string; readonly isDeleteMarker: boolean };
export type S3ListQuery = {
  readonly prefix?: string;
  readonly delimiter?: string;
  /** The listing starts after this key. */
  readonly after?: string;
  /** The maximum number of keys and common prefixes per page, from 1 to 1000. */
  readonly pageKeys?: number;
};
export type S3ListPage<Listed = S3ListedObject> = {
  readonly objects: readonly Listed[];
  readonly commonPrefixes: readonly string[];
};

export type S3CompletedPart = WithChecksum & { readonly number: number; readonly etag: string };
export type S3ListedPart = S3CompletedPart & { readonly bytes: number; readonly modifiedAtMs: number };
export type S3Upload = { readonly key: string; readonly uploadId: string; readonly startedAtMs: number };

/** Names of subresources of a bucket, as in `GET /bucket?policy`. */
export type S3BucketSetting =
  | ('policy' | 'cors' | 'lifecycle' | 'tagging' | 'versioning')
  | ('encryption' | 'notification' | 'object-lock' | 'publicAccessBlock' | 'replication');

type S3DeleteOptions = S3VersionOptions & {
  readonly ifMatch?: string;
  /** A hook that runs after each attempt is signed. If the hook throws, the attempt is not sent. */
  readonly beforeSend?: () => void;
};

/** With `atHome`, a replica passes the question on to the bucket's home. */
export type S3SiteOptions = CallOptions & { readonly atHome?: boolean };

export type S3Client = CheckpointRequests<S3SiteOptions> & {
  listBuckets(options?: CallOptions): Promise<readonly S3Bucket[]>;
  createBucket(bucket: string, options?: CallOptions): Promise<void>;
  deleteBucket(bucket: string, options?: CallOptions): Promise<void>;
  /** Succeeds if the bucket exists and is accessible. */
  headBucket(bucket: string, options?: CallOptions): Promise<void>;
  /** Like `headBucket`, but returns the number of Copyset sites that have the bucket. Other endpoints count as one. */
  countSites(bucket: string, options?: CallOptions): Promise<number>;
  /** Like `headBucket`, but returns whether the endpoint is MinIO, also behind a proxy. */
  isMinio(bucket: string, options?: CallOptions): Promise<boolean>;
  /** Returns the XML or JSON document of the endpoint; undefined if the bucket has no such setting. */
  getBucketSetting(bucket: string, name: S3BucketSetting, options?: CallOptions): Promise<string | undefined>;
  /** Stores a setting of the bucket, or deletes the setting if `document` is undefined. */
  putBucketSetting(
    bucket: string,
    name: S3BucketSetting,
    document: string | undefined,
    options?: CallOptions,
  ): Promise<void>;
  /** Stores or removes one checkpoint rule. Removing a rule that does not exist is not an error. */
  changeCheckpointRules(bucket: string, change: CheckpointRuleChange, options?: CallOptions): Promise<void>;

  /** Returns the ETag. */
  put(path: S3Path, body: S3Body, options?: S3PutOptions): Promise<string>;
  get(
    path: S3Path,
    options?: S3VersionOptions & { readonly range?: S3Range; readonly part?: number; readonly ifMatch?: string },
  ): Promise<S3GetResult>;
  /**
   * Like `get`, but returns all data at once and also retries if the body is cut off. Rejects with `request.too_large`
   * if the data exceeds `maxBytes`.
   */
  getBytes(path: S3Path, options: S3GetBytesOptions): Promise<Uint8Array>;
  /**
   * Reads an object of at most `maxSmallBytes` whole, with its metadata and checksum. `bytes` and `ifMatch` are its
   * size and ETag in a listing.
   */
  getSmall(
    path: S3Path,
    options: S3VersionOptions & { readonly bytes: number; readonly ifMatch: string },
  ): Promise<{ readonly info: S3ObjectInfo; readonly content: Uint8Array }>;
  head(path: S3Path, options?: S3HeadOptions): Promise<S3ObjectInfo>;
  getTags(path: S3Path, options?: S3VersionOptions): Promise<S3Tags>;
  /** Replaces all tags. */
  putTags(path: S3Path, tags: S3Tags, options?: S3VersionOptions): Promise<void>;
  /** Reads the retention and the legal hold. The bucket must have object lock. */
  getLock(path: S3Path, options?: S3VersionOptions): Promise<VersionLock>;
  /** Sets the retention and the legal hold that `lock` has. It removes neither. */
  addLock(path: S3Path, lock: VersionLock, options?: S3VersionOptions): Promise<void>;
  /** Succeeds if the object does not exist. Deletes one version if `versionId` is given. */
  delete(path: S3Path, options?: S3DeleteOptions): Promise<void>;
  /** Deletes up to 1,000 objects, or one version of each if `versionId` is given. Returns the failures. */
  deleteObjects(
    bucket: string,
    objects: readonly S3ObjectVersion[],
    options?: CallOptions,
  ): Promise<readonly S3DeleteFailure[]>;
  /** Lists objects page by page, sorted by the bytes of their keys. */
  list(bucket: string, query?: S3ListQuery, options?: CallOptions): AsyncIterable<S3ListPage>;
  /** All versions and delete markers, sorted by the bytes of the keys, newest version first. */
  listVersions(
    bucket: string,
    query?: Pick<S3ListQuery, 'prefix' | 'delimiter'>,
    options?: CallOptions,
  ): AsyncIterable<S3ListPage<S3ListedVersion>>;
  /** Copies an object and returns the ETag of the copy. If `headers` are given, they replace those of the source. */
  copy(from: S3CopySource, to: S3Path, options?: S3CopyOptions): Promise<string>;

  /** Returns the id of the upload. */
  createUpload(
    path: S3Path,
    options?: CallOptions & S3NewObject & { readonly checksum?: S3UploadChecksum | undefined },
  ): Promise<string>;
  /**
   * The key under which the endpoint would store an object; MinIO, for example, drops leading slashes. Starts an upload
   * and aborts it. Without the permission to abort, the empty upload remains.
   */
  storedKeyOf(path: S3Path, options?: CallOptions): Promise<string>;
  /** Part numbers are 1 to 10,000; all parts but the last need at least 5 MiB. Returns the ETag. */
  uploadPart(upload: S3UploadPath, number: number, body: S3Body, options?: S3WriteOptions): Promise<string>;
  copyPart(
    upload: S3UploadPath,
    number: number,
    from: S3CopySource & { readonly range?: { readonly from: number; readonly to: number } },
    options?: CallOptions,
  ): Promise<string>;
  /** Completes the upload and returns the ETag. `checksum` covers the whole object; omit it for composite checksums. */
  completeUpload(
    upload: S3UploadPath,
    parts: readonly S3CompletedPart[],
    options?: CallOptions & S3Condition & WithChecksum,
  ): Promise<string>;
  abortUpload(upload: S3UploadPath, options?: CallOptions): Promise<void>;
  listParts(upload: S3UploadPath, options?: CallOptions): AsyncIterable<readonly S3ListedPart[]>;
  listUploads(bucket: string, options?: CallOptions & { readonly prefix?: string }): AsyncIterable<readonly S3Upload[]>;

  /** Aborts all requests with `closed`. */
  close(): void;
};

export type S3ObjectVersion = { readonly key: string; readonly versionId?: string; readonly ifMatch?: string };
export type S3DeleteFailure = { readonly key: string; readonly error: CopysetError };

export type S3Credentials = {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  /** The session token, which only temporary credentials have. */
  readonly sessionToken?: string;
};

/** Credentials that can change while a client is open. */
export type S3CredentialSource = {
  /** Called before each attempt, so it must cache. */
  current(): Promise<S3Credentials>;
  /** Called after `refused` may have been rejected. If it returns other credentials, the request is repeated. */
  renew(refused: S3Credentials): Promise<S3Credentials>;
};

export type S3ClientOptions = {
  /** `http://HOST[:PORT]` or `https://HOST[:PORT]`, with IPv6 addresses in brackets. */
  readonly endpoint: string;
  /** Without credentials requests are anonymous. */
  readonly credentials?: S3Credentials | S3CredentialSource;
  /** Default: `us-east-1`. */
  readonly region?: string;
  /** Whether the bucket is in the path (default) or in the host name. */
  readonly addressing?: 'path' | 'virtual-host';
  /** The value of the User-Agent header. By default, the header is not sent. */
  readonly userAgent?: string;
  /**
   * For each bucket, the fence of a lock. Writes and deletes of its objects then reject with `conflict` once that lock
   * is lost. Changes of tags and settings are not fenced.
   */
  readonly fences?: ReadonlyMap<string, string>;
  /**
   * Set this for hundreds of concurrent calls. With Copyset, those for small objects then share requests. Calls that
   * wait for a connection fail together if the endpoint turns out to be unreachable.
   */
  readonly usesBatches?: boolean | undefined;
  /** CA certificates in PEM format, used instead of those of the system. */
  readonly trustedAuthorities?: string;
  /**
   * Skips certificate verification. Use this for a server on this machine whose certificate is for another host name.
   */
  readonly trustsAnyCertificate?: boolean;
  /** A client certificate and its key in PEM format, for services that require mutual TLS. */
  readonly clientCertificate?: { readonly cert: string; readonly key: string };
  /** Where to find `HTTPS_PROXY` and the like. The default is this process; `{}` always connects directly. */
  readonly environment?: ProxyVariables;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits?: Partial<S3ClientLimits>;
  /** Gets each failure after which only `patienceMs` keeps a request going. */
  readonly onWait?: (error: CopysetError) => void;
};

export type S3ClientLimits = {
  readonly maxConnections: number;
  readonly maxWaiting: number;
  /** The number of attempts, including the first one, after which only `patienceMs` allows more. */
  readonly maxAttempts: number;
  readonly firstPauseMs: number;
  /** The longest pause between attempts. A Retry-After beyond both this and the patience fails the request. */
  readonly maxPauseMs: number;
  /** How long a throttled request is repeated. */
  readonly patienceMs: number;
  /** Extends the patience to 5xx and to lost connections, unless the endpoint has been silent for that long. */
  readonly waitsForOutages: boolean;
  /** A request times out if no data is sent or received for this long. */
  readonly stallTimeoutMs: number;
  /** Maximum size of an XML response. */
  readonly maxDocumentBytes: number;
};

/**
 * The limits of a long job, such as a backup or an import. A volume must fail quickly instead, as other copies exist.
 */
export const jobLimits = { patienceMs: jobPatienceMs, waitsForOutages: true } as const;

export const defaultS3ClientLimits: S3ClientLimits = {
  maxConnections: 32,
  maxWaiting: 4096,
  maxAttempts: 6,
  firstPauseMs: 50,
  maxPauseMs: 20_000,
  patienceMs: 0,
  waitsForOutages: false,
  stallTimeoutMs: 30_000,
  maxDocumentBytes: 16 * 2 ** 20,
};
