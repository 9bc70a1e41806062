/** Forks need these parts of the store and of other features. server/start.ts connects them. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Jobs } from '../../base/jobs/jobs.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import type { ObjectStore } from '../../store/object/store.ts';

/** The calls of `Replication` in features/sites, which documents them. */
type Sites = {
  addBucket(bucket: BucketRecord, options: CallOptions & { readonly staysHere: true }): Promise<void>;
  awaitWriters(bucket: BucketRecord, options: CallOptions): Promise<void>;
  replicateFork(bucket: BucketRecord, options: CallOptions): Promise<void>;
  requireDeletable(bucket: BucketRecord, options: CallOptions): Promise<void>;
};

export type ForkDependencies = {
  readonly context: ObjectContext;
  readonly jobs: Jobs;
  /** It must have the guards that the S3 API has. */
  readonly store: Pick<ObjectStore, 'changeBucket' | 'deleteBucket'>;
  readonly sites: Sites;
  /** Undefined unless the catalog is in etcd. */
  readonly catalogShares: { readonly isScarce: boolean } | undefined;
  /** Resolves with the URLs of the checkpoints in this site that name the fork with this id as their data. */
  readonly findCheckpoints: (forkId: string, options: CallOptions) => Promise<readonly string[]>;
};
