/**
 * The object API: all operations on buckets and objects. The S3 API is built on it.
 *
 * Guarantees
 * - Visibility: an object exists once its record is committed, and W copies of its blocks are durable before that. A
 *   failed or aborted put leaves nothing visible. `get`, `head` and `list` are linearizable.
 * - Bodies: a body is pulled piece by piece; the store never holds more of it than it reserved from the memory budget.
 *   The `seal` of a body is awaited after its last byte and before the commit: it throws if a signature, trailer or
 *   checksum is wrong.
 * - All returned bytes are verified. Call `return()` on an iterator that you do not read to its end, as `for await`
 *   does.
 * - Keys are opaque: 1 to 1,024 bytes of UTF-8 without NUL, compared by bytes.
 * - Errors: `not_found`, `already_exists`, `not_empty`, `request.*`, `precondition_failed`, `busy` (overload),
 *   `write.not_durable`, `read_only`, `block.unavailable`, `disk.full`, `timeout`, `closed`. `details.what` says which
 *   part of the request an error is about:
 *   - `not_found`: `bucket`, `object`, `upload`, `part` (never uploaded, or its ETag differs), `version`, or
 *     `delete_marker` (its id is `details.versionId`). If no version was requested and the current one is a delete
 *     marker: `object`, with `details.deleteMarker` true.
 *   - `request.invalid`: `range` (not satisfiable; `details.bytes` is the object's size), `part_size` (a part before
 *     the last one is too small), `part_order`, `part` (no part has this number), `version_id` (malformed), `checksum`
 *     (its algorithm differs from that of the upload or its parts).
 *   - `request.digest_mismatch`: the MD5 of a body or the checksum of a multipart object is wrong.
 *   - `precondition_failed`: `details.condition` is `If-Match`, `If-None-Match` or the header of a fence.
 * - Versions: a new bucket has no versioning. When it is enabled, every put adds a version, and a delete without a
 *   version id adds a delete marker. While it is suspended, puts and deletes replace the version called `null`.
 *   Versions of a key are ordered by their stamps, which increase even if the clock is set back.
 * - Object lock: removing a protected version, or weakening its retention, rejects with `object.locked`.
 * - Encryption: a write is encrypted as it asks, or else as the bucket's default says, or it fails. With SSE-C, reads
 *   and parts need `customerKey`: a wrong one for a read is `access.denied`, and any other mismatch is
 *   `request.invalid` with `customer-key`. `head` and `completeUpload` check the key only if it is given.
 *   encryption/key-source.ts lists the errors of other keys.
 * - The metadata `hub-hash` is verified: a write whose content has another hash fails with `request.digest_mismatch`.
 * - Every call that names a bucket also accepts the options of `BucketCall`, and must pass them to `findBucket`.
 * - Conditions of writes are checked when the request arrives and again in the commit.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Awaitable } from '../../base/async/promises.ts';
import type { ByteSource, PooledBuffer } from '../../base/streams/byte-source.ts';
import type { Requester } from '../../base/teams/fair-shares.ts';
import type { CheckpointRuleChange } from '../../contracts/checkpoints/contract.ts';
import type { HubNamespaces, NamespacesChange } from '../../contracts/hub/namespaces.ts';
import type { CannedAcl, ObjectOwnership } from '../../contracts/s3/acl.ts';
import type { ChecksumKind, ChecksumValue, ObjectChecksum } from '../../contracts/s3/checksum.ts';
import type { Attributed, BucketChangeOptions, NotificationRule } from '../../contracts/s3/notifications.ts';
import type { ObjectLockSetting, VersionLock } from '../../contracts/s3/object-lock.ts';
import type { BucketId, UploadId } from '../../contracts/storage/ids.ts';
import type { BucketPage } from '../catalog/buckets.ts';
import type { Expiration } from '../catalog/lifecycle/rules.ts';
import type { Lifecycle } from '../catalog/records/lifecycle.ts';
import type { FilePiece, Piece, PieceOptions } from '../replica/piece.ts';
import type { AppLocks, Fence } from './app-lock-contract.ts';
import type { BucketEncryption, CustomerKey, EncryptionInfo, EncryptionRequest } from './encryption/encryption.ts';
import type { RemoteBody } from './fill/contract.ts';
import type { ReadPlan } from './read-plan.ts';
import type { BucketSitesInfo, VersionReplication } from './replication-info.ts';
import type { WithStandby } from './standby-transfer.ts';

export type BodySource = AsyncIterable<PooledBuffer>;

export type Body = {
  readonly buffers: ByteSource | AsyncIterable<PooledBuffer>;
  /** Size of the decoded body, if the client sent it. */
  readonly declaredBytes: number | undefined;
  /** The MD5 that the client sent (Content-MD5). It is verified before the commit. */
  readonly md5: Uint8Array | undefined;
  /** The client sends this kind of checksum. The reader of the body computes it, and passes it to `seal`. */
  readonly checksumKind?: ChecksumKind | undefined;
  /** Verifies signature and checksum of the body. Call it once, after the body has ended. */
  seal(digest?: Uint8Array): Promise<BodySeal>;
};

export type AnyBody = Body | RemoteBody;

/** What is known after the whole body was received. */
export type BodySeal = {
  /** The verified checksum that the client sent. It is stored with the object. */
  readonly checksum: ObjectChecksum | undefined;
};

/** The headers that are stored with an object. */
export type ObjectHeaders = {
  readonly contentType?: string | undefined;
  readonly contentEncoding?: string | undefined;
  readonly cacheControl?: string | undefined;
  readonly contentDisposition?: string | undefined;
  readonly contentLanguage?: string | undefined;
  readonly expires?: string | undefined;
  /** The header x-amz-website-redirect-location. It is stored and returned, but never causes a redirect. */
  readonly websiteRedirect?: string | undefined;
  /** The x-amz-meta-* headers. The names are in lower case and have no prefix. */
  readonly metadata: Readonly<Record<string, string>>;
};

export type ObjectInfo = Expiring & {
  readonly key: string;
  readonly bytes: number;
  readonly etag: string;
  readonly modifiedAtMs: number;
  readonly headers: ObjectHeaders;
  /** Size of each part, in order; empty if the object was not uploaded in parts. */
  readonly partBytes: readonly number[];
  readonly checksum: ObjectChecksum | undefined;
  /** The concatenated digests of the parts, if `checksum` is composite and they fit into the record. */
  readonly partDigests?: Uint8Array | undefined;
  readonly tags: Tags;
  readonly acl: CannedAcl;
  readonly lock?: VersionLock | undefined;
  readonly encryption?: EncryptionInfo | undefined;
  /** Whether the storage class is `STANDARD_IA`. See `showsAsCold` in catalog/bucket-classes.ts. */
  readonly isCold?: boolean | undefined;
  /** Undefined if the bucket never had versioning. A version written while versioning was off has the id `null`. */
  readonly versionId: VersionId | undefined;
  /** Only `get` and `head` set this field, and only in a replicated bucket. */
  readonly replication?: VersionReplication | undefined;
};

/** An opaque id: either 20 hex digits or the string `null`. */
type VersionId = string;

export type Tags = Readonly<Record<string, string>>;

type Versioning = 'never' | 'enabled' | 'suspended';

export type BucketInfo = BucketSitesInfo & {
  readonly id: BucketId;
  readonly name: string;
  readonly createdAtMs: number;
  readonly options: BucketOptions;
  readonly versioning: Versioning;
  readonly tags: Tags;
  readonly acl: CannedAcl;
  /** Undefined if the ownership controls were deleted, which has the effect of ObjectWriter. */
  readonly ownership: ObjectOwnership | undefined;
  /** The bucket's configuration documents, by name. The store saves them without interpreting them. */
  readonly documents: BucketDocuments;
  readonly lifecycle?: WithLifecycle['lifecycle'];
  readonly encryption?: BucketEncryption | undefined;
  /** Whether only the root key may use the bucket, whatever policies and ACLs say. */
  readonly isRootOnly?: boolean | undefined;
  readonly objectLock?: ObjectLockSetting | undefined;
  /** Whether only the bucket's home may delete versions by their ids, because of object lock. */
  readonly removesOnlyAtHome?: boolean | undefined;
  readonly notifications?: readonly NotificationRule[] | undefined;
  readonly hubNamespaces?: HubNamespaces | undefined;
};

/** A listing has no settings, because those of one bucket can take hundreds of KiB. */
export type ListedBucket = Pick<BucketInfo, 'name' | 'createdAtMs' | 'replicaOf'>;

/** Each document has at most 64 KiB of UTF-8. */
export type BucketDocuments = {
  readonly policy: string | undefined;
  readonly cors: string | undefined;
  readonly publicAccessBlock: string | undefined;
};

export type NewBucket = WithLifecycle & {
  readonly set?: Partial<BucketOptions>;
  /** The coded placement class of the bucket, which must exist. It replaces the copies and the write quorum. */
  readonly classId?: number | undefined;
  readonly tags?: Tags | undefined;
  readonly acl?: CannedAcl | undefined;
  readonly ownership?: ObjectOwnership | undefined;
  /** A bucket with object lock has versioning from the start. */
  readonly hasObjectLock?: boolean | undefined;
};

/** The bucket settings to change. Setting a document to undefined deletes it. */
export type BucketChange = WithLifecycle & {
  readonly versioning?: 'enabled' | 'suspended';
  readonly tags?: Tags;
  readonly acl?: CannedAcl;
  readonly ownership?: ObjectOwnership;
  /** To delete the ownership controls, set this to true and `ownership` to ObjectWriter. */
  readonly isOwnershipDeleted?: boolean;
  readonly policy?: string | undefined;
  readonly cors?: string | undefined;
  readonly publicAccessBlock?: string | undefined;
  /** Turns object lock on, or replaces its default retention. Versioning must be enabled, and then stays so. */
  readonly objectLock?: ObjectLockSetting;
  readonly encryption?: BucketEncryption | undefined;
  readonly notifications?: readonly NotificationRule[] | undefined;
  readonly hubNamespaces?: NamespacesChange;
  readonly checkpointRules?: CheckpointRuleChange;
  /** This ends a change of a quota that the standby shares. See maintenance/pending-quotas.ts. */
  readonly isQuotaShared?: true;
  readonly options?: Partial<Pick<BucketOptions, 'writeQuorum' | 'blockBytes' | 'md5Etags'>>;
};

/** Conditions on the current object. `*` matches any object. ETags are without quotes; weak ones never match. */
export type WriteCondition = {
  /** Fails the write with `precondition_failed` if the ETag differs, or with `not_found` if there is no object. */
  readonly ifMatch?: readonly string[] | '*' | undefined;
  /** Fails the write with `precondition_failed` if an object exists and matches. */
  readonly ifNoneMatch?: readonly string[] | '*' | undefined;
  /** Fails the write with `precondition_failed` unless this lock of the bucket is held with this token. */
  readonly fence?: Fence | undefined;
};

/** The request's memory counts against this requester's fair share. Without a requester, no such limit applies. */
export type Charged = { readonly requester?: Requester | undefined };

/** Conditions of a write. */
export type WriteOptions = CallOptions & Attributed & WithStandby & { readonly condition?: WriteCondition | undefined };

/**
 * With `isInternal`, the server writes content whose `hub-hash` it verifies itself, so the store does not read it
 * again. An upload that was created in this way rejects other parts and completions with `access.denied`. Never set
 * this for a write whose content and hash a client has chosen.
 */
type Internal = { readonly isInternal?: boolean | undefined };

/**
 * With `md5Etag`, the ETag is the MD5 of the body, regardless of the body's size and the bucket's setting. With
 * `addsChecksum`, the object gets the default checksum if it has no other; see content/default-checksum.ts.
 */
type Digests = { readonly md5Etag?: boolean | undefined; readonly addsChecksum?: boolean | undefined };

export type PartOptions = CallOptions & Charged & Internal & Digests;

/**
 * Where a part lies in its file, in bytes. With this, the parts of a safetensors file are cut at its tensors. The store
 * finds the header in the first part by itself. Later parts need `sections`, the offsets at which the file's sections
 * end; see contracts/checkpoints/safetensors/boundaries.ts.
 */
export type PartPlace = {
  readonly offset: number;
  readonly fileBytes: number;
  readonly sections?: readonly number[] | undefined;
};

/** `isScratch` says that the upload will never be completed, so its parts need no MD5 and go only to a standby. */
export type PutPartOptions = PartOptions &
  WithStandby &
  CustomerKey & { readonly isScratch?: boolean | undefined; readonly place?: PartPlace | undefined };

export type PutOptions = WriteOptions & PartOptions;

/** The `hub-hash` that content of this size is said to have. */
export type HashClaim = { readonly hash: string; readonly bytes: number };

export type HashChecking = {
  /** Runs `checkHash` of content/declared-hash.ts in the caller's data thread. */
  readonly checkHash?: ((pieces: AsyncIterable<Piece>, claim: HashClaim) => Promise<void>) | undefined;
};

export type CompleteOptions = WriteOptions & Charged & Internal & Announced & HashChecking;

export type VersionOptions = CallOptions & {
  /** The version to use. The default is the current version. */
  readonly versionId?: VersionId | undefined;
  /** If set, the call fails with `access.denied` if the version has another ACL or `versionId` does not exist. */
  readonly acls?: readonly CannedAcl[] | undefined;
  /** If set, reading or changing a version that has other tags fails with `busy`, so that the client tries again. */
  readonly expectedTags?: Tags | undefined;
};

/** With `bypassesGovernance`, governance retention does not keep a version from being removed or changed. */
export type BypassOptions = Attributed & VersionOptions & { readonly bypassesGovernance?: boolean | undefined };

export type BucketOptions = {
  /** The number of replicas (M), from 1 to 5. */
  readonly copies: number;
  /** The write quorum (W): how many copies must be durable, in different failure domains, before the commit. */
  readonly writeQuorum: number;
  readonly blockBytes: number;
  /** Whether the ETag of `put` and `putPart` is an MD5 at every size, not only for small bodies. */
  readonly md5Etags: boolean;
};

/** A requested byte range. `first` and `last` are inclusive. `resolveRange` clips the range to the object's size. */
export type RangeRequest =
  | { readonly kind: 'from'; readonly first: number; readonly last: number | undefined }
  | { readonly kind: 'suffix'; readonly bytes: number };

/** A range, or one part of a multipart object (any other object has only part 1). */
export type ReadRange = RangeRequest | { readonly kind: 'part'; readonly number: number };

/** With `part`, a part of an open upload of this key is read as if it were an object. */
export type GetOptions = VersionOptions &
  Charged &
  CustomerKey & { readonly range?: ReadRange | undefined; readonly part?: { id: UploadId; number: number } };

/** Three ways to read the same data. Use only one of them, and only once. */
export type ObjectBody = {
  /** `skippedBytes` continues a file range from `whole` that could not be sent completely. */
  readonly pieces: (options?: PieceOptions & { readonly skippedBytes?: number | undefined }) => AsyncIterable<Piece>;
  /** The verified plaintext of `pieces`. */
  readonly buffers: AsyncIterable<PooledBuffer>;
  /**
   * Returns the whole range as a verified, direct file range, or as a buffer, which it always is below 64 KiB. If the
   * result is undefined, read in another way. It is a promise only if the data must first be read from a volume.
   */
  readonly whole: () => Awaitable<PooledBuffer | FilePiece> | undefined;
  /**
   * Fills `into`, which has the size of the range, if that needs no wait. After true, the reader is finished. After
   * false, `into` has arbitrary bytes, and the content must be read in another way.
   */
  readonly readNow?: (into: Uint8Array) => boolean;
};

export type ObjectReader = ObjectBody & {
  readonly info: ObjectInfo;
  /** The returned range [from, to) of the object. */
  readonly range: { readonly from: number; readonly to: number };
  /** Describes the data, so that an edge can read it instead. It reads nothing, and only the main thread has it. */
  readonly plan?: () => ReadPlan | undefined;
};

export type ListQuery = {
  readonly prefix: string;
  readonly delimiter: string;
  /** The listing starts after this key, in byte order. */
  readonly after: string;
  /** The maximum number of keys and common prefixes together, from 0 to 1000. */
  readonly limit: number;
};

/** The data of an object in a listing. */
export type ListedObject = Pick<ObjectInfo, 'key' | 'bytes' | 'etag' | 'modifiedAtMs'> &
  Partial<Pick<ObjectInfo, 'checksum' | 'isCold'>> &
  Pick<ObjectHeaders, 'metadata'>;

export type ListPage = {
  readonly objects: readonly ListedObject[];
  readonly commonPrefixes: readonly string[];
  /** The value of `after` for the next page, or undefined if this is the last page. Any page may be empty. */
  readonly next: string | undefined;
  /** The number of records that were read but not listed, such as delete markers. */
  readonly hiddenRecords?: number;
};

/** A listed version has no information about its parts or its encryption. */
export type VersionInfo = ObjectInfo & { readonly isLatest: boolean; readonly isDeleteMarker: boolean };

export type VersionQuery = Omit<ListQuery, 'after'> & {
  /** The listing starts after this version of the key, or after all its versions if `versionId` is undefined. */
  readonly after: { readonly key: string; readonly versionId: VersionId | undefined } | undefined;
};

export type VersionPage = {
  /** The versions, sorted by key and then from newest to oldest. */
  readonly versions: readonly VersionInfo[];
  readonly commonPrefixes: readonly string[];
  readonly next: { readonly key: string; readonly versionId: VersionId | undefined } | undefined;
};

/** The delete marker that was created or deleted, or the version that was deleted. */
export type Deletion = { readonly versionId: VersionId | undefined; readonly isDeleteMarker: boolean };

export type PartInfo = {
  readonly number: number;
  readonly bytes: number;
  readonly etag: string;
  readonly modifiedAtMs: number;
  readonly checksum: ObjectChecksum | undefined;
  /** Only the calls that store a part set this field. */
  readonly encryption?: EncryptionInfo | undefined;
};

export type UploadInfo = Expiring &
  Internal & {
    readonly id: UploadId;
    readonly key: string;
    readonly startedAtMs: number;
    /** The kind of checksum that was announced, if any. */
    readonly checksum: UploadChecksum | undefined;
    /** The ACL that was requested for the object, if any. */
    readonly acl: CannedAcl | undefined;
    readonly tags?: Tags | undefined;
    readonly lock?: VersionLock | undefined;
    readonly encryption?: EncryptionInfo | undefined;
    readonly isCold?: boolean | undefined;
  };

export type UploadChecksum = { readonly kind: ChecksumKind; readonly type: ObjectChecksum['type'] };

/** A part that a completion request lists. If `checksum` is given, it must match the stored part's checksum. */
export type CompletedPart = {
  readonly number: number;
  readonly etag: string;
  readonly checksum?: ChecksumValue | undefined;
};

/** The request that completes an upload. */
export type Completion = CustomerKey & {
  readonly parts: readonly CompletedPart[];
  /** Expected checksum of the whole object. */
  readonly checksum?: ChecksumValue | undefined;
  /** Expected size of the whole object. */
  readonly bytes?: number | undefined;
};

export type UploadQuery = Omit<ListQuery, 'after'> & {
  readonly after: { readonly key: string; readonly id: UploadId | undefined } | undefined;
};

export type UploadPage = {
  /** The uploads, sorted by key and then by id. */
  readonly uploads: readonly UploadInfo[];
  readonly commonPrefixes: readonly string[];
  readonly next: { readonly key: string; readonly id: UploadId | undefined } | undefined;
};

/** The object to copy, as a whole or in part. */
export type CopySource = ObjectPath &
  CustomerKey & {
    readonly versionId?: VersionId | undefined;
    readonly acls?: VersionOptions['acls'];
    readonly expectedTags?: Tags | undefined;
    readonly condition?: ReadCondition;
  };

/** Checks the source; if it throws or rejects, the copy fails with that error. */
export type ReadCondition = (source: ObjectInfo) => void | Promise<void>;

type HeadBucketOptions = CallOptions & {
  readonly withRules?: boolean;
  /**
   * If the bucket's home does not answer, the call first waits for an automatic failover, and rejects if none comes.
   */
  readonly awaitsHome?: boolean;
  /** With `awaitsHome`, says that the caller has just failed to reach the home. */
  readonly hasFailed?: boolean;
  /** A replica that is a day behind then counts as incomplete, because the home may have closed the bucket since. */
  readonly isForStranger?: boolean;
};

/** No call of a store may depend on `this`, because wrappers pass the calls on as plain functions. */
export type ObjectStore = AppLocks & {
  readonly createBucket: (name: string, options?: CallOptions & NewBucket) => Promise<BucketInfo>;
  readonly changeBucket: (name: string, change: BucketChange, options?: BucketChangeOptions) => Promise<BucketInfo>;
  readonly deleteBucket: (name: string, options?: CallOptions) => Promise<void>;
  /** Nearly every request makes this call, so the lifecycle and notification rules come only `withRules`. */
  readonly headBucket: (name: string, options?: HeadBucketOptions) => Promise<BucketInfo>;
  /** Resolves with the bytes that the bucket's quota has left, or with undefined if there is no quota. */
  readonly freeQuota: (name: string, options?: CallOptions) => Promise<number | undefined>;
  /** Resolves with the format level that the store has enabled. It never falls. */
  readonly formatLevel: (options?: CallOptions) => Promise<number>;
  readonly listBuckets: (
    options?: CallOptions & Charged & { readonly page?: BucketPage },
  ) => Promise<readonly ListedBucket[]>;

  readonly put: (
    bucket: string,
    key: string,
    object: NewObject & { readonly body: AnyBody },
    options?: PutOptions,
  ) => Promise<ObjectInfo>;
  readonly get: (bucket: string, key: string, options?: GetOptions) => Promise<ObjectReader>;
  readonly head: (bucket: string, key: string, options?: VersionOptions & CustomerKey) => Promise<ObjectInfo>;
  /** Deletes an object or a version. Deleting something that does not exist is not an error. */
  readonly delete: (bucket: string, key: string, options?: WriteOptions & BypassOptions) => Promise<Deletion>;
  /** Copies `headers` and `tags` from the source unless they are given. */
  readonly copy: (from: CopySource, to: ObjectPath, options?: CopyOptions) => Promise<ObjectInfo>;
  /** Replaces the tags, the ACL or the lock of a version; resolves with the version. */
  readonly changeObject: (
    bucket: string,
    key: string,
    change: ObjectChange,
    options?: BypassOptions,
  ) => Promise<ObjectInfo>;
  readonly list: (bucket: string, query: ListQuery, options?: CallOptions & Charged) => Promise<ListPage>;
  readonly listVersions: (bucket: string, query: VersionQuery, options?: CallOptions & Charged) => Promise<VersionPage>;

  readonly createUpload: (bucket: string, key: string, options: CallOptions & NewUpload) => Promise<UploadId>;
  /** Stores a part. If the upload has a checksum algorithm and the client sends no checksum, the store computes one. */
  readonly putPart: (upload: UploadPath, number: number, body: AnyBody, options?: PutPartOptions) => Promise<PartInfo>;
  /** Creates a part from the source or a range of it. */
  readonly copyPart: (
    from: CopySource,
    to: UploadPath & { readonly number: number },
    options?: CallOptions & Charged & CustomerKey & WithStandby & { readonly range?: RangeRequest | undefined },
  ) => Promise<PartInfo>;
  /** Completes an upload. Repeating the same request within a day returns the same result. */
  readonly completeUpload: (
    upload: UploadPath,
    completion: Completion,
    options?: CompleteOptions,
  ) => Promise<ObjectInfo>;
  readonly abortUpload: (upload: UploadPath, options?: CallOptions) => Promise<void>;
  /**
   * Returns the upload and its parts above `after`. With `orFinished`, which is for callers that want only its
   * settings, an upload that was just completed counts, and one that was just aborted may count.
   */
  readonly listParts: (
    upload: UploadPath,
    after: number,
    options: CallOptions & Charged & { readonly limit: number; readonly orFinished?: boolean },
  ) => Promise<{ readonly upload: UploadInfo; readonly parts: readonly PartInfo[] }>;
  readonly listUploads: (bucket: string, query: UploadQuery, options?: CallOptions & Charged) => Promise<UploadPage>;
};

export type NewObject = {
  readonly headers: ObjectHeaders;
  readonly tags?: Tags | undefined;
  /** The object's ACL. The default is `private`. */
  readonly acl?: CannedAcl | undefined;
  /** Without a retention, the bucket's default applies. A copy never inherits the lock of its source. */
  readonly lock?: VersionLock | undefined;
  /** The default is that of the bucket, also for a copy. */
  readonly encryption?: EncryptionRequest | undefined;
  /** Asks for the bucket's cold placement, if it has one. A copy is by default as cold as its source. */
  readonly isCold?: boolean | undefined;
};

/** The upload remembers the fence, and its completion checks it. */
export type NewUpload = NewObject &
  Internal &
  Pick<WriteCondition, 'fence'> & { readonly checksum?: UploadChecksum | undefined };

export type CopyOptions = WriteOptions &
  Announced &
  Charged &
  Partial<NewObject> & {
    /** The copy gets a checksum of this kind over all its bytes. Default: the checksum of the source. */
    readonly checksumKind?: ChecksumKind | undefined;
    /** The copy's redirect location if `headers` is not given. As in S3, it is never inherited from the source. */
    readonly websiteRedirect?: string | undefined;
  };

/** Only the fields that `lock` has are changed. A `retention` that is undefined removes the retention. */
export type ObjectChange = { readonly tags?: Tags; readonly acl?: CannedAcl; readonly lock?: VersionLock };

export type ObjectPath = { readonly bucket: string; readonly key: string };
export type UploadPath = ObjectPath & { readonly id: UploadId };

export type Announcement = Expiring & {
  readonly versionId: string | undefined;
  readonly encryption?: EncryptionInfo | undefined;
};

export type Announced = {
  /**
   * Called before the slow steps of the write, and again before its commit. The version id changes between the calls if
   * another write of the key comes first. If the call rejects, the write fails with that error and stores nothing.
   */
  readonly announce?: ((object: Announcement) => Awaitable<void>) | undefined;
};

export type LifecycleRule = Lifecycle['rules'][number];

export type WithLifecycle = {
  /** The bucket's lifecycle rules. In a change, undefined deletes them. */
  readonly lifecycle?: Lifecycle | undefined;
};

export type Expiring = {
  /** When a lifecycle rule expires the object or aborts the upload. A version that was asked for by id has none. */
  readonly expiration?: Expiration | undefined;
};
