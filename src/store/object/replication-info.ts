/** Describes the replication of buckets and versions to the callers of the object API. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { siteNumberOf, type VersionRecord } from '../catalog/records/version.ts';
import {
  acceptsWrites,
  isReplica,
  isReplicated,
  isUnsettled,
  isWriter,
  type LinkReport,
  type ReplicatedBucket,
  readLinkReports,
  sitesOf,
} from '../catalog/replicated.ts';
import type { Scanned, Stored } from '../catalog/stored.ts';
import type { Kv, Revision } from '../kv/kv.ts';

export type ReplicaOf = {
  /** The name of the home site. */
  readonly home: string;
  /** Whether this site's copy is being scanned. It may then lack objects or have deleted ones. */
  readonly isIncomplete: boolean;
  /** Whether this site accepts ordinary writes, because the bucket is multi-primary. */
  readonly isWriter: boolean;
  /** Set if the bucket fails over by itself. Only a copy that is current can then say that the bucket exists. */
  readonly failsOver?: boolean | undefined;
};

/** The part of a bucket's description that is about its sites. No field is set unless the bucket is replicated. */
export type BucketSitesInfo = {
  /** Set if another site is the bucket's home. Changes that only the home may make then reject with `site.not_home`. */
  readonly replicaOf?: ReplicaOf | undefined;
  /** The sites that have the bucket, with the home first. */
  readonly sites?: readonly string[] | undefined;
  /** The name of this site. */
  readonly ownSite?: string | undefined;
  /** The sites that accept writes to a multi-primary bucket, including its home. */
  readonly writers?: readonly string[] | undefined;
  /** Whether writes may have to wait for a synchronous standby. */
  readonly hasStandby?: boolean | undefined;
  /** Set while the bucket is being created or deleted, unless this copy is incomplete and answers nothing anyway. */
  readonly isUnsettled?: boolean | undefined;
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

/** Says where a version is durable. */
export async function findReplication(
  kv: Kv,
  bucket: BucketRecord,
  version: Scanned<VersionRecord>,
  options: CallOptions,
): Promise<VersionReplication | undefined> {
  if (!isReplicated(bucket)) return undefined;
  const needsReports = bucket.sites.home === bucket.sites.self || isWriter(bucket.sites);
  return replicationOf(bucket, version, needsReports ? await readLinkReports(kv, bucket, options) : new Map());
}

/** Works like `findReplication` for a caller that has read the bucket's link reports. */
export function replicationOf(
  { sites }: ReplicatedBucket,
  { record, revision }: Scanned<VersionRecord>,
  reports: ReadonlyMap<string, Stored<LinkReport>>,
): VersionReplication {
  const { home, self, replicas } = sites;
  const siteCount = 1 + replicas.length;
  const durableIn = sitesWith({ sites }, revision, reports);
  if (home !== self && !isWriter(sites)) return { status: 'REPLICA', durableIn, siteCount };
  const writtenBy = siteNumberOf(record);
  const isOwn = writtenBy === sites.selfNumber || (writtenBy === 0 && home === self);
  if (isWriter(sites) && !isOwn) return { status: 'REPLICA', durableIn, siteCount };
  return { status: durableIn.length === siteCount ? 'COMPLETED' : 'PENDING', durableIn, siteCount };
}

/** Returns the sites that are known to have what this site has committed up to `revision`, with the home first. */
export function sitesWith(
  { sites }: Pick<ReplicatedBucket, 'sites'>,
  revision: Revision,
  reports: ReadonlyMap<string, Stored<LinkReport>>,
): string[] {
  const { home, self } = sites;
  if (home !== self && !isWriter(sites)) return [home, self];
  return sitesOf(sites).filter((site) => site === self || (reports.get(site)?.record.revision ?? 0) >= revision);
}

export function bucketSitesInfo(bucket: BucketRecord): BucketSitesInfo {
  if (!isReplicated(bucket)) return {};
  const { self, writers, standby, isIncomplete } = bucket.sites;
  return {
    replicaOf: replicaOf(bucket),
    sites: sitesOf(bucket.sites),
    ownSite: self,
    writers: writers?.map(({ site }) => site),
    hasStandby: standby !== undefined,
    isUnsettled: (isUnsettled(bucket) && isIncomplete !== true) || undefined,
  };
}

function replicaOf(bucket: BucketRecord): ReplicaOf | undefined {
  if (!isReplica(bucket)) return undefined;
  const { sites } = bucket;
  const { home, failsOverAutomatically: failsOver } = sites;
  return { home, isIncomplete: sites.isIncomplete === true, isWriter: acceptsWrites(sites), failsOver };
}
