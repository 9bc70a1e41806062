/** Says where checkpoints are durable, and describes them to clients. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { CheckpointInfo } from '../../contracts/checkpoints/contract.ts';
import { parentFolder } from '../../contracts/checkpoints/last-files/names.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { isHome, isReplicated, readLinkReports } from '../../store/catalog/replicated.ts';
import type { Kv, Revision } from '../../store/kv/kv.ts';
import { sitesWith } from '../../store/object/replication-info.ts';
import { type Checkpoint, isKept } from './run-reader.ts';

export type Describe = (checkpoint: Checkpoint) => CheckpointInfo;

export type Durability = {
  /** Returns in how many sites the checkpoint's files and its commit are known to be durable. */
  readonly countSites: (checkpoint: Checkpoint) => number;
  /** Returns the sites that are known to have the bucket's changes up to this revision, if it is replicated. */
  readonly sitesAt: (revision: Revision) => string[];
  readonly describe: Describe;
  /** The former home, if it has not returned since a failover. */
  readonly absentSite: string | undefined;
};

/** Reads once how far the other sites have come. */
export async function readDurability(kv: Kv, bucket: BucketRecord, { signal }: CallOptions): Promise<Durability> {
  const reports = isReplicated(bucket) ? await readLinkReports(kv, bucket, { signal }) : new Map<string, never>();
  const sitesAt = (revision: Revision) => (isReplicated(bucket) ? sitesWith(bucket, revision, reports) : []);
  return {
    countSites: ({ revision }) => Math.max(1, sitesAt(revision).length),
    sitesAt,
    describe: (checkpoint) => ({
      url: `s3://${bucket.name}/${checkpoint.path}`,
      run: `s3://${bucket.name}/${parentFolder(checkpoint.path)}`,
      step: checkpoint.step,
      state: checkpoint.change === undefined ? 'intact' : 'changed',
      change: checkpoint.change,
      files: checkpoint.fileCount,
      bytes: checkpoint.bytes,
      missingFiles: checkpoint.missingFiles,
      committedAtMs: checkpoint.commit.modifiedAtMs,
      isTagged: isKept(checkpoint),
      durableIn: sitesAt(checkpoint.revision),
      data: checkpoint.data?.map((each) => ({ ...each, state: 'unknown' })),
      notes: checkpoint.notes,
    }),
    absentSite: absentSiteOf(bucket, reports),
  };
}

/** A site that forces a failover begins an epoch, and has no report of the old home until that one reads its log. */
function absentSiteOf(bucket: BucketRecord, reports: ReadonlyMap<string, unknown>): string | undefined {
  if (!isHome(bucket) || bucket.sites.epochSite !== bucket.sites.selfNumber) return undefined;
  return bucket.sites.replicas.find((site) => !reports.has(site));
}
