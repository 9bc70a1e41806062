/** Waits until a link has come far enough. The link may run on another node, so these functions poll the catalog. */
import type { RejoinReport } from '../admin/replication-status.ts';
import type { CallOptions } from '../base/async/abort.ts';
import { CopysetError } from '../base/errors.ts';
import { findBucket } from '../catalog/buckets.ts';
import { type LinkRecord, linkCodec, linkKey, linkReportCodec, linkReportKey } from '../catalog/records/link.ts';
import { isReplica, type ReplicatedBucket, sharedSettings } from '../catalog/replicated.ts';
import { readRecord } from '../catalog/stored.ts';
import type { ObjectContext } from '../object/context.ts';
import { readHead } from './link/messages.ts';
import { setAsideBucketName } from './link/problems.ts';
import { requestRejoin } from './link/rejoin.ts';
import { ask, type Peers } from './peers.ts';

type Site = { readonly context: ObjectContext; readonly peers: Peers };

const pollMs = { first: 5, max: 100 };

/** See `Replication.catchUp`. During a scan it returns early, because the home then answers the bucket's reads. */
export async function catchUp({ context, peers }: Site, name: string, options: CallOptions): Promise<void> {
  const { record: bucket } = await findBucket(context.kv, name, options);
  if (!isReplica(bucket)) return;
  const request = { name, id: bucket.id, beginsScan: false };
  const { seen } = await ask({ peers, site: bucket.sites.home }, readHead, request, options);
  const isDone = ({ applied, scan }: LinkRecord) =>
    applied === undefined || (scan !== undefined && scan.phase !== 'replay') || applied.sequence >= seen.sequence;
  await waitForLink(context, { bucket, isDone, maxProblemMs: 0 }, options);
}

/** See `Replication.rejoin`. */
export async function rejoin({ context, peers }: Site, name: string, options: CallOptions): Promise<RejoinReport> {
  const { record: bucket } = await findBucket(context.kv, name, options);
  if (!isReplica(bucket))
    throw new CopysetError(
      'precondition_failed',
      `Bucket ${name} is no replica here. Run the command in the replica's site`,
    );
  // The replica is left as it is unless its home answers.
  await ask({ peers, site: bucket.sites.home }, readHead, { name, id: bucket.id, beginsScan: false }, options);
  await requestRejoin(context, bucket.id, options);
  const isDone = (link: LinkRecord) => link.rejoin?.isRunning !== true;
  const link = await waitForLink(context, { bucket, isDone, maxProblemMs: 5_000 }, options);
  const { setAside = 0, undoneDeletes = 0 } = link.rejoin ?? {};
  const before = new Map(Object.entries(sharedSettings(bucket)));
  const changedSettings = Object.entries(sharedSettings((await findBucket(context.kv, name, options)).record))
    .filter(([setting, value]) => JSON.stringify(value) !== JSON.stringify(before.get(setting)))
    .map(([setting]) => setting);
  return { setAside, setAsideIn: setAsideBucketName(name), undoneDeletes, changedSettings };
}

type Wait = {
  readonly bucket: ReplicatedBucket;
  readonly isDone: (link: LinkRecord) => boolean;
  /** The wait fails if the link has had a problem for this many milliseconds. */
  readonly maxProblemMs: number;
};

async function waitForLink({ kv, clock }: ObjectContext, wait: Wait, options: CallOptions): Promise<LinkRecord> {
  const { id, sites, name } = wait.bucket;
  let healthyMs = clock.monotonicMs();
  for (let pauseMs = pollMs.first; ; pauseMs = Math.min(pollMs.max, pauseMs * 1.5)) {
    const link = (await readRecord(kv, linkCodec, linkKey(id), options))?.record ?? { token: '', appliedOfNext: 0 };
    if (!isReplica((await findBucket(kv, name, options)).record))
      throw new CopysetError('precondition_failed', `Bucket ${name} is no longer a replica`);
    if (wait.isDone(link)) return link;
    const { problem } = (await readRecord(kv, linkReportCodec, linkReportKey(id, sites.self), options))?.record ?? {};
    if (problem === undefined) healthyMs = clock.monotonicMs();
    else if (clock.monotonicMs() - healthyMs >= wait.maxProblemMs)
      throw new CopysetError('precondition_failed', problem);
    await clock.sleep(pauseMs, options);
  }
}
