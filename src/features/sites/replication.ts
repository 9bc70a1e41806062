/**
 * The contract of bucket replication. Every replicated bucket has a home site and up to seven replicas. In a
 * multi-primary bucket, the replicas become *writers*, which accept ordinary writes like the home.
 * docs/design/sites.md and failover.md explain the design.
 *
 * Guarantees
 * - A replica that is not a writer has a state that the home once had, because changes arrive in commit order. During a
 *   scan, it is marked as incomplete instead. It sends no changes, so its loss costs the other sites nothing.
 * - Writers that have received the same changes are equal, and a version that was removed never returns.
 * - Only the home decides conditions, tags, ACLs and settings. A home that was replaced cannot change another site.
 * - With a standby that is ready, a write through `guard` succeeds only when the standby has it. A standby that the
 *   home has released is not ready, and does not take over by itself.
 * - A version appears in a replica only when its blocks are verified and durable there.
 * - A watermark never claims more than the replica has committed.
 * - A link that cannot continue stops and says why. It never skips a change.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Jobs } from '../../base/jobs/jobs.ts';
import type { JobRunner } from '../../base/jobs/runner.ts';
import type { Log } from '../../base/observe/log.ts';
import type { GroupStatus } from '../../contracts/admin/group-service.ts';
import type { BucketReplicationStatus, RejoinReport, TakeOver } from '../../contracts/admin/replication-status.ts';
import type { Kept, UndoService } from '../../contracts/admin/undo-service.ts';
import type { Verification } from '../../contracts/admin/verification.ts';
import type { KeyStore } from '../../store/access/credentials.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { SiteRoles } from '../../store/catalog/records/bucket-sites.ts';
import type { Cluster } from '../../store/cluster/cluster.ts';
import type { Kv } from '../../store/kv/kv.ts';
import type { Checkpoints } from '../../store/object/checkpoint-contract.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import type { ObjectStore } from '../../store/object/store.ts';
import type { BlockLocation } from '../../store/replica/block-store.ts';
import type { BlockMethod, GroupView, PeerMethod, Peers } from './peers.ts';

export type ReplicationLimits = {
  /** The most changes that a bucket's log keeps for a replica. A replica that falls further behind must scan. */
  readonly maxLogChanges: number;
  /** The most bytes in the catalog for the logs of all buckets. Tombstones and kept versions each get as many. */
  readonly maxLogBytes: number;
  /** The most replicated buckets in a site. */
  readonly maxBuckets: number;
  /** How long a tombstone is kept at least. A replica that is restored from an older copy may have to rejoin. */
  readonly keepTombstonesMs: number;
  /** How long a site keeps the versions that received deletes remove. It keeps at most `maxLogChanges` of a bucket. */
  readonly undoWindowMs: number;
  /** A bucket that loses this percentage of its objects within an hour is reported. 0 turns the reports off. */
  readonly massDeletePercent: number;
  /** A standby fetches the data of a version up to this size after the commit. Larger data is sent before it. */
  readonly maxBytesAfterCommit: number;
};

/** The nodes of this site, as `Cluster` provides them. The nodes share the work of fetching blocks. */
export type SiteNodes = Pick<Cluster, 'name' | 'coordinator' | 'holdersOf' | 'answer' | 'call'> & {
  readonly nodes: readonly { readonly name: string; readonly isLive: boolean }[];
};

export type AccessKeyComparison = {
  /** Whether the site has every change of keys that this one has made. Undefined unless this is the group's home. */
  hasGiven(site: string, options: CallOptions): Promise<boolean | undefined>;
  /** Greets the site, and copies its keys if it is the group's home. Resolves with whether that has worked. */
  refresh(site: string, options: CallOptions): Promise<boolean>;
  /** Resolves with a text that changes whenever this site's keys do. */
  readVersion(options: CallOptions): Promise<string>;
};

export type ReplicationOptions = {
  /** Undefined for a store on one machine. */
  readonly cluster?: SiteNodes | undefined;
  readonly context: ObjectContext;
  readonly peers: Peers;
  /**
   * Resolves with undefined if this site belongs to no group, or was removed from it. It is called about once a second.
   */
  readonly readGroup: (options: CallOptions) => Promise<GroupView | undefined>;
  /** Whether this process runs the jobs that a site needs only once. Every process answers the calls of peers. */
  readonly isCoordinator: () => boolean;
  /** Whether a volume is nearly full. */
  readonly isSpaceNeeded: () => boolean;
  /** Whether the catalog can be read, but has lost the journals that any commit needs. */
  readonly isCatalogReadOnly?: (() => boolean) | undefined;
  /** Whether this site has found objects without an intact copy, or is still searching for them. */
  readonly mayHaveLostObjects?: ((options: CallOptions) => Promise<boolean>) | undefined;
  /** The system time in milliseconds since the epoch. Watermarks use it, because people compare them with clocks. */
  readonly wallMs: () => number;
  readonly log: Log;
  readonly runner: JobRunner;
  /** Shows the progress of scans and verifications in `status`. */
  readonly jobs?: Jobs | undefined;
  /** The database in a third place that automatic failover needs. Its calls may fail or hang while it is down. */
  readonly arbiter?: Pick<Kv, 'get' | 'commit'> | undefined;
  /** Only a protected pair needs it. */
  readonly accessKeys?: AccessKeyComparison | undefined;
  readonly limits?: Partial<ReplicationLimits> | undefined;
  /** How often each replica verifies itself against its home. With 0 or undefined, it does so only on request. */
  readonly verifyPeriodMs?: number | undefined;
  /** Returns the blocks that no volume has, or that are known to be unreadable. Verification reads only those. */
  readonly findDoubtful?:
    | ((blocks: readonly BlockLocation[], options: CallOptions) => Promise<BlockLocation[]>)
    | undefined;
};

/** A field that is missing selects all sites or all buckets. */
export type VerifyRequest = {
  readonly site?: string | undefined;
  readonly bucket?: string | undefined;
  readonly repair?: boolean | undefined;
};

export const needsArbiter =
  'Automatic failover needs an arbiter in a third place, because two sites cannot tell a failure from a cut link. ' +
  'Start the home and the standby with --arbiter and the URL of an etcd or PostgreSQL';

export type ForcedOptions = CallOptions & { readonly force?: boolean | undefined };

export type TakeOverOptions = ForcedOptions & {
  /** The call is a step of the failover of a whole site, which `copyset failback` can undo, like every forced one. */
  readonly isOfSite?: boolean | undefined;
  /** Lets a planned move abort the open uploads that this site lacks. The default is `force`. */
  readonly abortsUploads?: boolean | undefined;
};

/** A `planned` or `forced` move waits for `copyset failback`, unless it is that return. */
export type ActiveMove = 'planned' | 'forced' | 'for-good';

/** A field that is missing stays as it is. */
export type RoleChange = {
  /** The sites that have the bucket. The name of the home may be in the list. */
  readonly sites?: readonly string[] | undefined;
  readonly isMultiPrimary?: boolean | undefined;
  /** The replica for which writes wait, or null for none. */
  readonly standby?: string | null | undefined;
  readonly readsLatest?: boolean | undefined;
  readonly failsOverAutomatically?: boolean | undefined;
  /** Whether writes fail while the standby is lost. By default, a home with automatic failover releases it. */
  readonly keepsLostStandby?: boolean | undefined;
  /** Writes stop waiting for the standby until it has caught up again. */
  readonly suspendsStandby?: boolean | undefined;
  /** The bucket stays in this site, instead of waiting for `copyset failback`. */
  readonly forgetsFormer?: boolean | undefined;
  /** The active site of the pair takes the bucket whenever it is the ready standby. */
  readonly movesToActive?: boolean | undefined;
  /** Whether a protected pair leaves the bucket alone. */
  readonly hasOptedOut?: boolean | undefined;
};

/** If this site and `site` are both writers of the bucket, `site` takes the place of the home. */
export type PartnerOptions = CallOptions & { readonly site?: string | undefined };

/** A write to these keys that this site has forwarded to `site`. A change of settings has no keys. */
export type ForwardedWrite = {
  readonly bucket: string;
  readonly site: string;
  readonly keys: readonly string[];
  /** Set for the grant of a lock, which only needs the later reads to be current. */
  readonly isGrant?: true;
};

/** A copy is `writing` in the home and in a writer, and `following` if it is complete but accepts no writes. */
export const copyStates = ['incomplete', 'following', 'writing', 'restored'] as const;
type CopyState = (typeof copyStates)[number];

export type SurveyedBucket = {
  readonly name: string;
  /** The newest roles that any site has reported. */
  readonly roles: SiteRoles;
  /** The state of each copy that those roles list and whose site has answered. */
  readonly copies: ReadonlyMap<string, CopyState>;
};

export type GroupSurvey = {
  /** The names of the sites that have answered, including this one. */
  readonly answering: ReadonlySet<string>;
  /** The buckets, sorted by name. */
  readonly buckets: readonly SurveyedBucket[];
};

export type PartnerState = {
  /** Whether this site is active, and may go on without its partner. */
  readonly isAlone: boolean;
  /** The time for which the partner's heartbeat has stood still. */
  readonly silentMs: number;
};

export type Replication = {
  /** The methods that the listener for peers must serve. */
  readonly methods: readonly PeerMethod[];
  readonly blockMethods: readonly BlockMethod[];
  /**
   * Changes the roles of a bucket whose home this site is or becomes. The call resolves when they are stored; replicas
   * become writers and the standby gets ready afterwards. New replicas must be reachable. A replica that is left out
   * keeps a read-only copy.
   *
   * Without `force`, it rejects with `precondition_failed` if the change would weaken a guarantee, or replace an
   * independent copy that has objects. It also rejects with `precondition_failed` if this site is not the home, with
   * `request.invalid` if the roles cannot work, with `not_found` for an unknown bucket or site, and with
   * `already_exists` if a site has another bucket of that name.
   */
  replicate(bucket: string, change: RoleChange, options?: ForcedOptions): Promise<void>;
  /** Says what `takeOver` would do. It moves no home, but may learn of newer roles. */
  previewTakeOver(bucket: string, options?: CallOptions): Promise<TakeOver>;
  /**
   * Makes this site the home, and resolves when it accepts writes. If the home answers, no write is lost. Otherwise the
   * call rejects with `precondition_failed` unless it has `force`, and also if no site has a complete copy.
   */
  takeOver(bucket: string, options?: TakeOverOptions): Promise<TakeOver>;
  /**
   * Makes this site's copy an independent bucket that accepts writes. No object is deleted. If this site is the home,
   * the other sites keep read-only copies. The call needs `force`, unless the copy is complete and dropped. The bucket
   * opts out of the protection of a pair, also if it was not replicated.
   */
  stopReplicating(bucket: string, options?: ForcedOptions): Promise<void>;
  /**
   * Asks the sites that answer for their replicated buckets, and returns these together with this site's own. Both
   * sides of each call learn of newer roles.
   */
  survey(options?: CallOptions): Promise<GroupSurvey>;
  /** Returns a sentence for each guarantee that is lost if the site leaves the group. The site may be this one. */
  lossesWithout(site: string, options?: CallOptions): Promise<string[]>;
  /** Makes the buckets fit the list of sites now. Call this when this site has left its group or was removed. */
  followGroup(options?: CallOptions): Promise<void>;
  /**
   * Makes this site's replica equal to the home's bucket, and resolves when that is done. If the call is aborted, the
   * work continues. Rejects with `precondition_failed` if this site's copy is not a replica or if the link stops.
   */
  rejoin(bucket: string, options?: CallOptions): Promise<RejoinReport>;
  /**
   * Compares replicas with their homes, one after the other, and yields the progress and then the result of each. A
   * write that is on its way does not count as a difference. A site that is unreachable or whose link has stopped gives
   * the result `failed`. Rejects with `precondition_failed` if the request selects nothing.
   */
  verify(request: VerifyRequest, options?: CallOptions): AsyncIterable<Verification>;
  /**
   * Call this when another site has answered a forwarded write. Afterwards, a request for one of its keys through
   * `guard` sees the result or fails. The call waits up to ten seconds for the write itself, and resolves with whether
   * reads at this site now see everything that the other one had.
   */
  readonly awaitForwarded: (write: ForwardedWrite, options?: CallOptions) => Promise<boolean>;
  /** In a writer, resolves when the home has every change that this site committed before the call. */
  readonly flush: (bucket: string, options?: PartnerOptions) => Promise<void>;
  /**
   * Says why this site can neither acknowledge nor forward the bucket's writes, or resolves with undefined if it can.
   * Of the two sites of a failover set, only the home passes. It may wait three seconds for another site. Rejects
   * with `not_found` if there is no such bucket.
   */
  readonly whyUnwritable: (bucket: string, options?: CallOptions) => Promise<string | undefined>;
  /** Says why this site is not the active site of a protected pair that can serve its clients, if so. */
  readonly whyNotActive: (options?: CallOptions) => Promise<string | undefined>;
  /** Reads only this site's catalog. Resolves with undefined unless this site belongs to a protected pair. */
  activeSite(options?: CallOptions): Promise<Pick<GroupStatus, 'activeSite' | 'formerActiveSite'> | undefined>;
  /**
   * Makes this site the active one of its pair. It moves no bucket, except that a forced move takes the whole set if
   * that is ready. A planned move rejects with `precondition_failed` unless the set gets ready within seconds.
   */
  becomeActive(move: ActiveMove, options?: CallOptions): Promise<void>;
  /** Waits a few seconds until both sets of this site's pair are ready, so that new buckets are protected at once. */
  awaitPair(options?: CallOptions): Promise<void>;
  /** Says what the partner in a protected pair has left to this site. */
  partnerState(options?: CallOptions): Promise<PartnerState | undefined>;
  /**
   * At the group's home, resolves when the partner has the same keys, or when this site may go on without it.
   * Rejects with `site.unreachable` if neither happens within seconds.
   */
  confirmKeys(options?: CallOptions): Promise<void>;
  /**
   * Returns a store whose calls wait for other sites as guard.ts describes. If those do not answer, a call rejects with
   * `site.unreachable`; a write may then have taken effect.
   */
  guard(store: ObjectStore): ObjectStore;
  /** Works like `guard`. */
  guardCheckpoints(checkpoints: Checkpoints): Checkpoints;
  /**
   * The lookup rejects with `site.unreachable` if it cannot tell whether the partner has a key that this site lacks.
   */
  guardKeys(keys: KeyStore): KeyStore;
  /**
   * Creates a bucket from its record. In a protected pair, the active site does so, and gives it another id. A bucket
   * that `staysHere` gets no standby until it is filled, and only the active site may create one. Rejects with
   * `already_exists` if this site serves a bucket of that name, and with `request.invalid` if only its partner does.
   */
  readonly addBucket: (bucket: BucketRecord, options?: CallOptions & { readonly staysHere?: boolean }) => Promise<void>;
  /** Resolves when this site has what the other writers have acknowledged. Rejects if one is unreachable. */
  awaitWriters(bucket: BucketRecord, options: CallOptions): Promise<void>;
  /** Gives a finished fork the sites of its source, unless it has got roles already. Rejects as `replicate` does. */
  replicateFork(bucket: BucketRecord, options: CallOptions): Promise<void>;
  /** Rejects if the bucket's roles would keep this site from deleting it once it is empty. */
  requireDeletable(bucket: BucketRecord, options: CallOptions): Promise<void>;
  /** Says in a sentence why a bucket that needs the partner as its standby cannot get it. It changes nothing. */
  whyUnprotected(bucket: BucketRecord, options?: CallOptions): Promise<string | undefined>;
  /**
   * Says which encryption keys of this site the other one lacks, and the reverse. If the site does not answer before
   * the signal aborts, the result is the last one, if any.
   */
  compareKeys(
    site: string,
    options?: CallOptions,
  ): Promise<Readonly<Record<'there' | 'here', string | undefined>> | undefined>;
  /** Reads only this site's catalog, so it works while peers are down. */
  status(options?: CallOptions): Promise<readonly BucketReplicationStatus[]>;
  readonly undo: UndoService;
  /** Lists the buckets that have lost objects to received deletes, and the deleted buckets that can return. */
  kept(options?: CallOptions): Promise<Kept>;
  /** Returns the bytes of blocks that this process has received from each site since it started. */
  receivedBytes(): ReadonlyMap<string, number>;
  stop(): Promise<void>;
};
