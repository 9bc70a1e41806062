/**
 * The admin API, used by the command line and scripts. It is served on a Unix socket in the data directory (mode 0600),
 * and on a TCP port for access keys. Only `createKey` and `inviteSite` return secrets. A new operation also needs an
 * entry in operations.ts.
 *
 * Guarantees
 * - Calling a job starts it, or joins it if it is already running. The stream reports progress at least once a second
 *   and ends with `done` or `failed`. The job continues if the caller disconnects.
 * - Jobs resume after a restart of the server, because the remaining work is derived from stored data.
 * - Errors are CopysetErrors. The client receives their code, message and details.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import type { TeamLimits } from '../../base/teams/team.ts';
import type { ObjectLockSetting } from '../s3/object-lock.ts';
import type { ServerMemory } from '../storage/memory-needs.ts';
import type { BackupService, BackupStatus } from './backup-service.ts';
import type { CacheTierStatus } from './cache-tiers.ts';
import type { CatalogService } from './catalog-service.ts';
import type { CheckpointStatus } from './checkpoint-status.ts';
import type { ClassStatus } from './class-status.ts';
import type { ConflictCount, ConflictService } from './conflict-service.ts';
import type { ConsoleService } from './console-service.ts';
import type { DateService, UnconfirmedDate } from './date-service.ts';
import type { EarlyWarnings } from './early-warnings.ts';
import type { EdgeService, EdgeStatus } from './edge-service.ts';
import type { EncryptionService, EncryptionStatus } from './encryption-service.ts';
import type { ForkService, ForkStatus } from './fork-service.ts';
import type { FrontStatus } from './front-status.ts';
import type { GroupService, GroupStatus } from './group-service.ts';
import type { HubService } from './hub-service.ts';
import type { Issue } from './issues.ts';
import type { LifecycleService, LifecycleStatus } from './lifecycle-service.ts';
import type { LocalityService } from './locality-service.ts';
import type { MirrorStatus } from './mirror-status.ts';
import type { NodeService } from './node-service.ts';
import type { BlockCopies, CachedBytes, LostData, LostObject } from './object-data.ts';
import type { CatalogCopyStatus, OldCatalog, OldCatalogService } from './old-catalog.ts';
import type { ReplicationService } from './replication-service.ts';
import type { ArbiterStatus, BucketReplicationStatus, DroppedCopy, UnreplicatedWrites } from './replication-status.ts';
import type { RoleService } from './role-service.ts';
import type { RootKeyReplacement } from './root-key-replacement.ts';
import type { SharingService } from './sharing-service.ts';
import type { Backend, SiteStatus } from './site-status.ts';
import type { TargetService, TargetStatus } from './target-service.ts';
import type { LimitChange, TeamUsage } from './teams.ts';
import type { DeletedBucket, KeptVersions } from './undo-service.ts';
import type { VolumeService, VolumeStatus } from './volume-service.ts';
import type { WebhookStatus } from './webhook-status.ts';

export type { VolumeCondition, VolumeStatus } from './volume-service.ts';

export type JournalState = 'ok' | 'lagging' | 'failed' | 'missing';

export type JournalStatus = {
  /** The id of the volume that stores the journal. */
  readonly volume: string;
  readonly path: string;
  readonly state: JournalState;
  /** Why the journal is not `ok`, if the reason is known. */
  readonly reason?: string | undefined;
  /** The last revision that is known to be durable in this journal. */
  readonly revision: number;
  readonly bytes: number;
  /** The damage that a scrub found, and any reason why it cannot be repaired yet. Undefined if there is none. */
  readonly damage?: string | undefined;
};

export type CatalogStatus = {
  readonly revision: number;
  readonly incarnation: string;
  readonly journals: readonly JournalStatus[];
  /** How many more disks the journals survive; -1 if too few work already. Undefined in PostgreSQL and etcd. */
  readonly survivesVolumes?: number;
  /**
   * The space usage, if the database has a quota (etcd). `fileBytes` counts against the quota. `usedBytes` is the size
   * that would remain after defragmentation. `member` is the URL of the fullest member.
   */
  readonly space?: {
    readonly usedBytes: number;
    readonly fileBytes: number;
    readonly quotaBytes: number;
    readonly member?: string;
    /** Whether Copyset runs this etcd, and so defragments it. */
    readonly isManaged?: boolean;
  };
};

export type { Finding, JobKind, JobProgress } from '../../base/jobs/job-progress.ts';
export type { CacheTierStatus } from './cache-tiers.ts';

export type ServingState = 'starting' | 'serving' | 'read-only' | 'draining';

/** Data of multipart uploads that were neither completed nor aborted. */
export type OpenUploads = {
  readonly parts: number;
  readonly bytes: number;
  /** False if there are too many parts to count them all. */
  readonly isAll: boolean;
  /** The age of the count, if it is over ten minutes. */
  readonly ageMs?: number;
};

/**
 * `safe`: all configured copies exist, and the loss of any one disk loses nothing. `exposed`: they all exist, but one
 * disk has the only copy of some data or metadata, or can lose or reveal the root key. `degraded`: everything can be
 * read, but copies are missing here or in another site. `unknown`: the search for lost data is running.
 */
export type Safety = 'safe' | 'exposed' | 'degraded' | 'unknown' | 'lost';

/** The fields of `SiteStatus` are present if the store is a site of nodes. */
export type StoreStatus = Partial<SiteStatus & EarlyWarnings> & {
  /** One sentence that says whether the data is safe. */
  readonly summary: string;
  readonly safety: Safety;
  /** Whether a bucket or the catalog is configured to have only one copy. */
  readonly hasSingleCopy: boolean;
  readonly storeId: string;
  /** The owner of all buckets. Clients can send it in `x-amz-expected-bucket-owner`. */
  readonly accountId: string;
  readonly version: string;
  readonly state: ServingState;
  /** The problems and warnings, each with a stable code. */
  readonly issues: readonly Issue[];
  /** The messages of the issues that are problems; empty if the store is healthy. */
  readonly problems: readonly string[];
  /** The messages of the issues that are warnings. */
  readonly warnings: readonly string[];
  readonly endpoint: string;
  /** URL of the admin API's port. */
  readonly admin?: string | undefined;
  /** The OpenID provider of the console, if it has single sign-on. */
  readonly signOnIssuer?: string | undefined;
  /** URL of the listener that serves /metrics. */
  readonly metrics?: string;
  /** How a load balancer reaches the server that was asked. */
  readonly backend?: Backend;
  readonly front: FrontStatus;
  readonly startedAtMs: number;
  /** Defaults for new buckets: number of copies (M) and write quorum (W). */
  readonly copies: number;
  readonly writeQuorum: number;
  /** Blocks known to have fewer than M good copies. */
  readonly underReplicatedBlocks: number;
  /** This is set while the summary of a long repair queue is incomplete or behind. Nothing may fail until then. */
  readonly repairSummary?: { readonly readPercent: number; readonly ageMs: number } | undefined;
  /** The data that has no intact copy. Undefined while `safety` is `unknown`. */
  readonly lost?: LostData | undefined;
  readonly openUploads: OpenUploads;
  /** The locks that applications hold in this site. */
  readonly heldLocks: number;
  /** The ten busiest teams of the last minute, on all nodes that answer. */
  readonly teams: readonly TeamUsage[];
  /** The names of the buckets that have object lock. */
  readonly objectLockBuckets: readonly string[];
  readonly volumes: readonly VolumeStatus[];
  /** The erasure codes and numbers of copies that buckets use. */
  readonly classes: readonly ClassStatus[];
  readonly catalog: CatalogStatus;
  /** Undefined unless the catalog was restored from an old copy, and the operator has not accepted it yet. */
  readonly oldCatalog?: OldCatalog | undefined;
  /** Present while the system clock is far from the last date that the store has recorded. */
  readonly unconfirmedDate?: UnconfirmedDate | undefined;
  readonly encryption?: EncryptionStatus | undefined;
  /** Empty without volumes in storage engines. */
  readonly catalogCopies?: readonly CatalogCopyStatus[];
  readonly cacheTiers: readonly CacheTierStatus[];
  /** The buckets that this site shares with other sites. */
  readonly replication?: readonly BucketReplicationStatus[];
  /** One entry for each multi-primary bucket. */
  readonly conflicts?: readonly ConflictCount[];
  /** At most 100 buckets that have enabled lifecycle rules. Those with a problem come first. */
  readonly lifecycle?: readonly LifecycleStatus[];
  /** The buckets with checkpoint rules whose home is this site. */
  readonly checkpoints?: readonly CheckpointStatus[];
  /** Undefined if this site is in no group. */
  readonly group?: GroupStatus | undefined;
  readonly edges?: readonly EdgeStatus[];
  /** Undefined if no arbiter is configured. */
  readonly arbiter?: ArbiterStatus | undefined;
  /** The buckets with writes that a rejoin has set aside, until an operator empties them. */
  readonly unreplicated?: readonly UnreplicatedWrites[];
  readonly dropped?: readonly DroppedCopy[] | undefined;
  /** In a protected pair, the buckets of this site that the pair leaves alone. */
  readonly optedOut?: readonly string[] | undefined;
  readonly kept?: readonly KeptVersions[];
  readonly deletedBuckets?: readonly DeletedBucket[];
  /** The bytes of blocks that the asked process has received from each other site since it started. */
  readonly receivedBytes?: Readonly<Record<string, number>>;
  /** Undefined if the store has no `backup-url` and has never been backed up. */
  readonly backups?: BackupStatus | undefined;
  readonly targets?: readonly TargetStatus[] | undefined;
  readonly webhooks?: readonly WebhookStatus[] | undefined;
  readonly mirror?: MirrorStatus | undefined;
  /** Set if this server has the Hub API only for these buckets. */
  readonly hubBuckets?: readonly string[] | undefined;
  /** The memory of each server that answers, and what it needs. */
  readonly memory?: readonly ServerMemory[];
  readonly jobs: readonly JobProgress[];
};

export type ObjectPath = { readonly bucket: string; readonly key: string };
/** Without `versionId`, the current version is meant. */
export type VersionPath = ObjectPath & { readonly versionId?: string | undefined };
/** The settings of a bucket. They apply to objects that are written from now on. */
export type BucketStatus = {
  readonly name: string;
  readonly createdAtMs: number;
  /** The erasure code, such as `4+2`. With k+m, `copies` is m+1, and `writeQuorum` does not apply. */
  readonly erasure?: string | undefined;
  readonly copies: number;
  readonly writeQuorum: number;
  readonly blockBytes: number;
  /** Whether the ETags of objects and parts of every size are computed with MD5, as in S3. */
  readonly md5Etags: boolean;
  /** The placement rule: the number of copies per kind of storage, such as `hdfs=1`; a code's kind; or `any`. */
  readonly placement: string;
  /**
   * Where this site stores the objects of the class `STANDARD_IA`. Undefined unless the bucket has a cold placement.
   */
  readonly cold?: ColdPlacement | undefined;
  /**
   * The logical size of all versions. If the bucket has a quota, it is what counts against that, including unfinished
   * uploads and the metadata of tiny objects. It is undefined only if `listBuckets` was called with `withoutCounting`.
   */
  readonly usedBytes?: number | undefined;
  readonly objects?: number | undefined;
  /**
   * How accurate the size is. A large bucket without a quota is counted in the background. It reports the size that
   * the last count or garbage collection found (`earlier`), or else a lower bound (`at least`).
   */
  readonly sizeIs: 'exact' | 'earlier' | 'at least';
  /** When the background count began, if the size comes from one. */
  readonly countedAtMs?: number | undefined;
  readonly quotaBytes?: number | undefined;
  /** A quota that takes effect when the bucket has been counted. */
  readonly pendingQuotaBytes?: number | undefined;
  /** The sites that have the bucket, with the home first. Undefined unless the bucket is replicated. */
  readonly sites?: readonly string[] | undefined;
  /** Undefined unless the bucket has object lock. */
  readonly objectLock?: ObjectLockSetting | undefined;
  /** The default encryption of new objects, if there is one. */
  readonly encryption?: 'sse-s3' | 'sse-kms' | undefined;
  /** Undefined unless the bucket began as a fork. */
  readonly fork?: ForkStatus | undefined;
  /** Set if a restore has left objects out, until an operator accepts that. Their number may be unknown. */
  readonly incompleteRestore?: { readonly snapshot: string; readonly missingVersions?: number | undefined } | undefined;
};

export type ColdPlacement = Pick<BucketStatus, 'placement' | 'copies' | 'erasure'> & {
  /**
   * The part of the bucket's `usedBytes` that lies here, and the part that is still on its way here. Both are undefined
   * until the bucket has been counted, and those of a large bucket may be from an earlier count.
   */
  readonly usedBytes?: number | undefined;
  readonly waitingBytes?: number | undefined;
};

export type BucketSettings = Partial<Pick<BucketStatus, 'writeQuorum' | 'blockBytes' | 'md5Etags'>>;
export type NewBucket = BucketSettings & {
  readonly bucket: string;
  readonly copies?: number;
  /** An erasure code such as `4+2`, instead of `copies` and `writeQuorum`. */
  readonly erasure?: string | undefined;
  /** Sets a lifecycle rule that deletes all objects and unfinished uploads after this many days. */
  readonly expireDays?: number | undefined;
};

/** A bucket keeps its copies or its code unless `copies` or `erasure` is given. */
export type NewPlacement = Pick<NewBucket, 'bucket' | 'copies' | 'erasure'> & {
  /** As in `BucketStatus`. By default it stays as it is. */
  readonly placement?: string | undefined;
  /** Changes the cold placement instead of the ordinary one. The rule `none` removes it. */
  readonly cold?: boolean | undefined;
  /** Accepts a conversion after which the bucket survives fewer lost disks. */
  readonly force?: boolean | undefined;
};

/** With an erasure code: how much more data its class can hold. The smallest disk or node may set that limit. */
export type UsableSpace = { readonly usableBytes?: number | undefined };

export type PlacementProgress = JobProgress & UsableSpace;

export type BucketService = HubService & {
  /** Settings that are not given get the store's defaults. */
  createBucket(input: NewBucket, options?: CallOptions): Promise<BucketStatus & UsableSpace>;
  /**
   * `withoutCounting` returns only sizes that are known already. `countAtMost` limits the versions of each bucket that
   * the call reads, and leaves larger buckets to the background count. Both are for frequent callers.
   * The result has the first `limit` buckets whose names have the prefix and follow `after`; by default all.
   */
  listBuckets(
    input: {
      readonly withoutCounting?: boolean;
      readonly countAtMost?: number;
      readonly prefix?: string;
      readonly after?: string;
      readonly limit?: number;
    },
    options?: CallOptions,
  ): Promise<readonly BucketStatus[]>;
  /** Changes the given settings for later writes. A lower write quorum needs `force`. */
  setBucket(
    input: BucketSettings & {
      readonly bucket: string;
      readonly force?: boolean;
      /** Removes the mark of an incomplete restore. */
      readonly acceptMissing?: boolean;
    },
    options?: CallOptions,
  ): Promise<BucketStatus>;
  /**
   * Changes the bucket's copies or erasure code, and which kinds of volumes store it. New objects follow at once, and
   * the job moves existing objects online. Rejects with `precondition_failed` if the volumes cannot hold them safely.
   */
  placeBucket(input: NewPlacement, options?: CallOptions): AsyncIterable<PlacementProgress>;
  /** Limits the logical bytes of all versions; without `bytes`, removes the limit. */
  setQuota(input: { readonly bucket: string; readonly bytes?: number }, options?: CallOptions): Promise<BucketStatus>;
  /** Rejects with `not_empty` if the bucket has objects. Aborts open uploads. Returns the deleted bucket. */
  removeBucket(input: { readonly bucket: string }, options?: CallOptions): Promise<BucketStatus>;
};

/** An access key, without its secret. */
export type AccessKeyStatus = {
  readonly accessKeyId: string;
  readonly name: string;
  /** The key's ARN, for use as `Principal` in bucket policies. */
  readonly arn: string;
  readonly state: 'active' | 'disabled';
  /** True if the key is disabled at this site, but still works at the other sites of its group. */
  readonly isDisabledOnlyHere?: true | undefined;
  readonly createdAtMs: number;
  /** The policy document. */
  readonly policy: string;
  /** The access key under which this key was created. A key never has more permissions than its parent. */
  readonly parent?: string | undefined;
  /** The limits of the key's team. A key with a parent has none of its own. */
  readonly limits?: TeamLimits | undefined;
};

export type NewAccessKey = LimitChange & {
  readonly name: string;
  readonly policy: string;
  readonly parent?: string;
  /** The id and the secret of a key that comes from another store. By default, both are random. */
  readonly accessKeyId?: string;
  readonly secretAccessKey?: string;
  readonly enabled?: boolean;
};

export type AccessKeyService = {
  /** Creates an access key. Its secret is returned only now. */
  createKey(
    input: NewAccessKey,
    options?: CallOptions,
  ): Promise<AccessKeyStatus & { readonly secretAccessKey: string }>;
  listKeys(input: Nothing, options?: CallOptions): Promise<readonly AccessKeyStatus[]>;
  /**
   * Changes the given fields for all later requests. Limits change for all keys of the same team. After a new policy or
   * `enabled: false`, it waits for the other sites as `removeKey` does.
   */
  setKey(
    input: LimitChange & { readonly accessKeyId: string; readonly policy?: string; readonly enabled?: boolean },
    options?: CallOptions,
  ): Promise<AccessKeyStatus>;
  /**
   * Replaces the root key, the data key and the secret between nodes, once all servers of the site have stopped and one
   * starts with the new key. That start ends the sessions of roles, and disables the full administrators unless
   * `keepAdminKeys` is set. In a group, call this at every site with the same secret. A later call replaces this one.
   */
  replaceRootKey(
    input: { readonly secretAccessKey?: string; readonly keepAdminKeys?: boolean },
    options?: CallOptions,
  ): Promise<RootKeyReplacement>;
  /**
   * Removes the key and the keys that were created under it. If other sites do not confirm that within ten seconds, it
   * rejects with `site.unreachable` and `details.unconfirmedSites`, but the change stays. A repetition checks again.
   */
  removeKey(input: { readonly accessKeyId: string }, options?: CallOptions): Promise<readonly AccessKeyStatus[]>;
};

export type AdminService = CatalogService &
  BackupService &
  BucketService &
  ConflictService &
  ConsoleService &
  LifecycleService &
  LocalityService &
  NodeService &
  OldCatalogService &
  DateService &
  EncryptionService &
  EdgeService &
  ForkService &
  GroupService &
  ReplicationService &
  RoleService &
  SharingService &
  TargetService &
  VolumeService &
  AccessKeyService & {
    status(input: Nothing, options?: CallOptions): Promise<StoreStatus>;
    /** Finds and restores missing copies now, on one volume or on all. */
    healVolume(input: { readonly volume?: string }, options?: CallOptions): AsyncIterable<JobProgress>;
    /** Reads and verifies every copy on every volume, and repairs damaged ones. */
    /** With `deep`, the fragments of every coded block are also compared with the block's name. */
    scrub(input: { readonly deep?: boolean | undefined }, options?: CallOptions): AsyncIterable<JobProgress>;
    followJob(input: { readonly job: string }, options?: CallOptions): AsyncIterable<JobProgress>;
    /**
     * Applies an action to an object in all cache tiers, and returns how much of the object each tier then has. The
     * action is `check` (change nothing), `load`, `pin` (store it without expiry) or `evict`.
     */
    cachedObject(
      input: ObjectPath & { readonly action: string },
      options?: CallOptions,
    ): Promise<readonly CachedBytes[]>;
    /** Lists all object versions that have a block without an intact copy. Reads the whole catalog. */
    lostObjects(input: Nothing, options?: CallOptions): AsyncIterable<LostObject>;
    /** Reports each copy as `present`, `missing` or `unreachable`, without reading it. */
    objectLocations(input: VersionPath, options?: CallOptions): AsyncIterable<BlockCopies>;
    /** Reads every copy, and reports it as `good`, `damaged`, `missing` or `unreachable`. */
    verifyObject(input: VersionPath, options?: CallOptions): AsyncIterable<BlockCopies>;
  };

export type Nothing = Readonly<Record<never, never>>;

export type OwnStatus = Partial<Pick<StoreStatus, 'version' | 'volumes' | 'diskErrors' | 'arbiter' | 'receivedBytes'>>;
