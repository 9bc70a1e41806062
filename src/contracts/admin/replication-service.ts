/** The part of the admin API that replicates buckets between sites. The guarantees of contract.ts apply. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import type { FailoverService } from './failover-service.ts';
import type { BucketReplicationStatus, TakeOver } from './replication-status.ts';
import type { UndoService } from './undo-service.ts';
import type { Verification } from './verification.ts';

type Nothing = Readonly<Record<never, never>>;

/** A field that is missing stays as it is. docs/operating/failover.md explains the settings. */
export type ReplicationChange = {
  readonly bucket: string;
  /** The sites that have the bucket. A replica that is left out keeps a read-only copy. */
  readonly sites?: readonly string[] | undefined;
  readonly isMultiPrimary?: boolean | undefined;
  /** The site that must have every write before it is acknowledged. An empty name removes the standby. */
  readonly standby?: string | undefined;
  readonly readsLatest?: boolean | undefined;
  readonly failsOverAutomatically?: boolean | undefined;
  /** Whether writes fail while the standby is lost. By default, a home with automatic failover goes on without it. */
  readonly keepsLostStandby?: boolean | undefined;
  /**
   * Accepts that the change weakens a guarantee: it drops a site, the standby, automatic failover or `readsLatest`,
   * lets the home release a standby for which it has always waited, or makes an independent copy with objects a replica
   * again. The refusal lists the losses in `details.losses`.
   */
  readonly force?: boolean | undefined;
};

/**
 * The operations reject with `precondition_failed` if this site belongs to no group, except for `stopReplicating` and
 * those of `UndoService`.
 */
export type ReplicationService = UndoService &
  FailoverService & {
    /**
     * Changes how the bucket is replicated. This site is or becomes its home, whether or not it is among the sites. The
     * call does not wait until the objects have arrived, the standby is ready, or the sites accept writes.
     */
    replicateBucket(input: ReplicationChange, options?: CallOptions): Promise<BucketReplicationStatus>;
    /** Returns the field `replication` of `status`, and is much cheaper than that. */
    listReplication(input: Nothing, options?: CallOptions): Promise<readonly BucketReplicationStatus[]>;
    /** Says what `takeOverBucket` would do and lose, and changes nothing. */
    previewTakeOver(input: { readonly bucket: string }, options?: CallOptions): Promise<TakeOver>;
    /**
     * Makes this site the bucket's home, and resolves when it accepts writes. If the home hands the bucket over,
     * no write is lost. Otherwise the call needs `force`, and rejects with `precondition_failed` without it. It also
     * rejects if open uploads would be lost, unless it has `abortsUploads` or `force`.
     */
    takeOverBucket(
      input: { readonly bucket: string; readonly force?: boolean; readonly abortsUploads?: boolean },
      options?: CallOptions,
    ): Promise<TakeOver>;
    /**
     * Makes this site's copy an independent bucket that accepts writes. At the home, the other sites keep read-only
     * copies. No object is deleted. The call needs `force`, unless the copy is complete and dropped.
     * The bucket opts out of the protection of a pair, also if it was not replicated.
     * Returns the replication as it was before the call; a copy that was dropped has no links.
     */
    stopReplicating(
      input: { readonly bucket: string; readonly force?: boolean },
      options?: CallOptions,
    ): Promise<BucketReplicationStatus>;
    /** Makes this site's replica equal to the home's bucket. The job's findings say what was set aside or restored. */
    rejoinBucket(input: { readonly bucket: string }, options?: CallOptions): AsyncIterable<JobProgress>;
    /**
     * Compares this site with `site`, or all sites, in one bucket or in all. Each replica is compared with its home.
     * The call yields the progress of each comparison and then its result, and the work ends if the caller goes away.
     */
    verifySites(
      input: {
        readonly site?: string | undefined;
        readonly bucket?: string | undefined;
        readonly repair?: boolean | undefined;
      },
      options?: CallOptions,
    ): AsyncIterable<Verification>;
  };
