/** Starts a rejoin and waits for its end. The link may run on another node, so the wait polls the catalog. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { RejoinReport } from '../../../contracts/admin/replication-status.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import { type BucketRecord, requestedQuota, sharedSettings } from '../../../store/catalog/records/bucket.ts';
import { isReplica, isWriter, type LinkRecord, readLink, readOwnReport } from '../../../store/catalog/replicated.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { findHolderName } from '../protocol/holding-buckets.ts';
import { readHead } from '../protocol/messages.ts';
import { askAbout, withCurrentRoles } from '../roles/agree.ts';
import { requestRejoin } from './rejoin.ts';

const pollMs = 100;
/** The wait fails if the link has had a problem for this long. */
const maxProblemMs = 5_000;

/** See `Replication.rejoin`. */
export async function rejoin(deps: SiteDependencies, name: string, options: CallOptions): Promise<RejoinReport> {
  const { context } = deps;
  const begin = async (bucket: BucketRecord) => {
    const refuse = (problem: string) => new CopysetError('precondition_failed', `Bucket ${name} ${problem}`);
    if (!isReplica(bucket)) throw refuse("is no replica here. Run the command in the replica's site");
    if (isWriter(bucket.sites)) throw refuse('needs no rejoin, because this site is one of its writers');
    // The replica is left as it is unless its home answers.
    await askAbout({ deps, bucket, site: bucket.sites.home }, readHead, { beginsScan: false }, options);
    await requestRejoin(context, bucket, options);
  };
  // The settings are read first, because learning of a forced failover starts a rejoin that changes them.
  const before = new Map(settingsOf((await findBucket(context.kv, name, options)).record));
  await withCurrentRoles(deps, name, begin, options);
  const link = await waitForEnd(context, name, options);
  const { setAside = 0, undoneDeletes = 0 } = link.rejoin ?? {};
  const { record: rejoined } = await findBucket(context.kv, name, options);
  const changedSettings = settingsOf(rejoined)
    .filter(([setting, value]) => JSON.stringify(value) !== JSON.stringify(before.get(setting)))
    .map(([setting]) => setting);
  return { setAside, setAsideIn: await findHolderName(context.kv, rejoined, options), undoneDeletes, changedSettings };
}

/** Returns the settings that a rejoin can replace and that mean something to an operator. */
function settingsOf(bucket: BucketRecord): [string, unknown][] {
  const settings = Object.entries({ ...sharedSettings(bucket), quota: requestedQuota(bucket) });
  return settings.filter(([name]) => !['settingsCount', 'lockTerm', 'isQuotaShared'].includes(name));
}

async function waitForEnd({ kv, clock }: ObjectContext, name: string, options: CallOptions): Promise<LinkRecord> {
  for (let healthyMs = clock.monotonicMs(); ; await clock.sleep(pollMs, options)) {
    const { record: bucket } = await findBucket(kv, name, options);
    if (!isReplica(bucket)) throw new CopysetError('precondition_failed', `Bucket ${name} is no longer a replica`);
    const link = await readLink(kv, bucket.id, bucket.sites.home, options);
    if (link?.rejoin === undefined)
      throw new CopysetError('precondition_failed', `The home of bucket ${name} has changed. Run the rejoin again`);
    if (!link.rejoin.isRunning) return link;
    const problem = (await readOwnReport(kv, bucket, bucket.sites.home, options))?.record.problem;
    if (problem === undefined) healthyMs = clock.monotonicMs();
    else if (clock.monotonicMs() - healthyMs >= maxProblemMs) throw new CopysetError('precondition_failed', problem);
  }
}
