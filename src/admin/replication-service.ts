/** The part of the admin API that replicates buckets between sites. The guarantees of contract.ts apply. */
import type { CallOptions } from '../base/async/abort.ts';
import type { JobProgress } from './job-progress.ts';
import type { BucketReplicationStatus } from './replication-status.ts';

/** All operations reject with `precondition_failed` if this site belongs to no group. */
export type ReplicationService = {
  /**
   * Sets the sites that have the bucket. This site is or becomes its home, whether or not it is in the list. A replica
   * that is left out keeps an independent copy. The call does not wait until the objects have arrived. With
   * `force`, an independent copy that has objects becomes a replica again.
   */
  replicateBucket(
    input: { readonly bucket: string; readonly sites: readonly string[]; readonly force?: boolean },
    options?: CallOptions,
  ): Promise<BucketReplicationStatus>;
  /**
   * At the home, ends the replication to all replicas. At a replica, makes only this copy an independent bucket. No
   * object is deleted. Returns the replication as it was before the call. A replica that is scanning needs `force`.
   */
  stopReplicating(
    input: { readonly bucket: string; readonly force?: boolean },
    options?: CallOptions,
  ): Promise<BucketReplicationStatus>;
  /** Makes this site's replica equal to the home's bucket. The job's findings say what was set aside or restored. */
  rejoinBucket(input: { readonly bucket: string }, options?: CallOptions): AsyncIterable<JobProgress>;
};
