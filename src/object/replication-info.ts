/** What the object API says about the replication of buckets and versions between sites. */

export type ReplicaOf = {
  /** The name of the home site. */
  readonly home: string;
  /** Whether this site's copy is being scanned. It may then lack objects or have deleted ones. */
  readonly isIncomplete: boolean;
};

/** Where a version of a replicated bucket is durable. */
export type VersionReplication = {
  /** The value of the header `x-amz-replication-status`. */
  readonly status: 'PENDING' | 'COMPLETED' | 'REPLICA';
  /** The sites that are known to have the version, with the home first. A replica knows only the home and itself. */
  readonly durableIn: readonly string[];
  /** The number of sites that have the bucket. */
  readonly siteCount: number;
};
