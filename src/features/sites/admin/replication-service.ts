/** The admin operations that start, stop, move and repair the replication of a bucket between sites. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import { counted } from '../../../base/text/counted.ts';
import type { ReplicationService } from '../../../contracts/admin/replication-service.ts';
import type { BucketReplicationStatus, RejoinReport } from '../../../contracts/admin/replication-status.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isReplicated } from '../../../store/catalog/replicated.ts';
import type { Replication, RoleChange } from '../replication.ts';
import type { AdminDependencies } from './dependencies.ts';
import { withoutContact } from './group-health.ts';

export function replicationService(deps: AdminDependencies): ReplicationService {
  const statusOf = async (replication: Replication, bucket: string, options?: CallOptions) => {
    const found = (await replication.status(options)).find((each) => each.bucket === bucket);
    if (found !== undefined) return found;
    await findBucket(deps.storage.context.kv, bucket, options);
    throw new CopysetError('precondition_failed', `bucket ${bucket} is not replicated`);
  };
  return {
    ...deps.sites.replication.undo,
    ...deps.sites.failover,
    replicateBucket: async ({ bucket, force, ...given }, options) => {
      const replication = await replicationOf(deps);
      const isAutomatic = given.standby === '' ? false : given.failsOverAutomatically;
      const hasOptedOut = isAutomatic === undefined ? undefined : !isAutomatic;
      const change = Object.entries({ ...given, standby: given.standby === '' ? null : given.standby, hasOptedOut });
      const set: RoleChange = Object.fromEntries(change.filter(([, value]) => value !== undefined));
      await replication.replicate(bucket, set, { ...options, force });
      return statusOf(replication, bucket, options);
    },
    listReplication: async (_, options) =>
      withoutContact(await (await replicationOf(deps)).status(options), await deps.sites.group.status(options)),
    previewTakeOver: async ({ bucket }, options) => (await replicationOf(deps)).previewTakeOver(bucket, options),
    takeOverBucket: async ({ bucket, force, abortsUploads }, options) =>
      (await replicationOf(deps)).takeOver(bucket, { ...options, force, abortsUploads }),
    stopReplicating: async ({ bucket, force }, options) => {
      const { replication } = deps.sites;
      const read = async () => (await findBucket(deps.storage.context.kv, bucket, options)).record;
      const before = isReplicated(await read()) ? await statusOf(replication, bucket, options) : undefined;
      await replication.stopReplicating(bucket, { ...options, force });
      return before ?? statusWithoutLinks(await read());
    },
    verifySites: async function* (request, options) {
      yield* (await replicationOf(deps)).verify(request, options);
    },
    rejoinBucket: async function* ({ bucket }, options) {
      const replication = await replicationOf(deps);
      const status = await statusOf(replication, bucket, options);
      if (status.home === (await deps.sites.group.view())?.self.name) {
        const advice = `Run the command in a site that has a replica: ${status.sites.slice(1).join(', ')}`;
        throw new CopysetError('precondition_failed', `this site is the home of bucket ${bucket}. ${advice}`);
      }
      const work = (job: JobControl) => rejoin(deps, { replication, status }, job);
      yield* deps.jobs.follow(deps.jobs.start({ kind: 'rejoin', bucket, unit: 'bytes' }, work), options);
    },
  };
}

function statusWithoutLinks({ name: bucket, sites }: BucketRecord): BucketReplicationStatus {
  const { self = '', epoch = 0 } = sites ?? {};
  return {
    bucket,
    home: self,
    sites: [self],
    links: [],
    issues: [],
    epoch,
    readsLatest: false,
    failsOverAutomatically: false,
  };
}

async function replicationOf({ sites }: AdminDependencies): Promise<Replication> {
  if ((await sites.group.view()) !== undefined) return sites.replication;
  if (sites.group.removal !== undefined) await sites.group.requireMember();
  throw new CopysetError(
    'precondition_failed',
    'this store is not connected to another site. Run `copyset site invite NAME` here, and `copyset site join` there',
  );
}

const progressMs = 1_000;

/** The progress counts all data that arrives from the home, so it includes that of other buckets. */
async function rejoin(
  { storage }: AdminDependencies,
  { replication, status }: { readonly replication: Replication; readonly status: BucketReplicationStatus },
  job: JobControl,
): Promise<void> {
  const { bucket, home } = status;
  const received = () => replication.receivedBytes().get(home) ?? 0;
  let countedBytes = received();
  const rejoining = replication.rejoin(bucket, job);
  let report: RejoinReport | undefined;
  while (report === undefined) {
    report = await Promise.race([rejoining, storage.repair.clock.sleep(progressMs, job).then(() => undefined)]);
    job.advance(received() - countedBytes);
    countedBytes = received();
    const links = (await replication.status(job)).find((each) => each.bucket === bucket)?.links;
    const link = links?.find(({ from }) => from === home);
    job.expect(report === undefined ? (link?.pendingBytes ?? 0) : 0);
  }
  for (const problem of describeRejoin(report, home)) job.find({ where: `s3://${bucket}`, problem });
}

function describeRejoin(
  { setAside, setAsideIn, undoneDeletes, changedSettings }: RejoinReport,
  home: string,
): string[] {
  const moved =
    `moved ${counted(setAside, 'version')} to s3://${setAsideIn}, which site ${home} does not have. ` +
    '`copyset unreplicated` lists them';
  const restored = `brought back ${counted(undoneDeletes, 'version')} that only this site had deleted or replaced`;
  const changed = `replaced these settings with those of site ${home}: ${changedSettings.join(', ')}`;
  return [setAside > 0 && moved, undoneDeletes > 0 && restored, changedSettings.length > 0 && changed].filter(
    (line) => line !== false,
  );
}
