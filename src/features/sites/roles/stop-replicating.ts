/**
 * `copyset bucket replicate --stop` makes this site's copy an independent bucket that accepts writes. It is the only
 * command that turns one bucket into two, so it needs `--force` while the copy still belongs to a replicated bucket.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, needsForce } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { findBucket, isEmpty } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isHome, isReplicated, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { isMember } from '../peers.ts';
import { changedRoles, guaranteesLost } from '../protocol/core/change-roles.ts';
import { hasSameSiteRole, independent } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { rolesChanged } from '../protocol/problems.ts';
import type { ForcedOptions } from '../replication.ts';
import { withCurrentRoles } from './agree.ts';
import { collectWrites } from './bucket-sites.ts';
import { askForCopies } from './copies.ts';
import { releaseStandby, standbyRisks } from './sets/release.ts';
import { adoptNewerRoles, storeSites } from './store-roles.ts';

/** See `Replication.stopReplicating`. */
export function stopReplicating(
  deps: SiteDependencies,
  name: string,
  { force, ...options }: ForcedOptions,
): Promise<void> {
  const attempt = async (found: BucketRecord) => {
    if (found.sites === undefined || (!isReplicated(found) && found.sites.dropped === undefined))
      return await optOut(deps, found, options);
    const bucket = { ...found, sites: found.sites };
    const losses = force === true ? [] : await findLosses(deps, bucket, options);
    if (losses.length > 0) throw needsForce(losses);
    if (leads(bucket)) await collectWrites(deps, bucket, independent(bucket.sites, ''), { ...options, force });
    const plan = async (now: BucketRecord) => {
      if (now.sites === undefined || (force !== true && !hasSameSiteRole(bucket.sites, now.sites)))
        throw rolesChanged(name);
      // The home keeps its lineage, so that its replicas accept the new roles and drop their copies.
      const sites = independent(now.sites, (leads(now) && now.sites.lineage) || newId(deps.context.random));
      const also = leads(now) ? await releaseStandby(deps, now, sites, { ...options, force }) : {};
      return { sites: { ...sites, hasOptedOut: true }, also };
    };
    await storeSites(deps, bucket, plan, options);
  };
  return withCurrentRoles(deps, name, attempt, options);
}

/** Keeps a protected pair from replicating a bucket that is only in this site. */
async function optOut(deps: SiteDependencies, found: BucketRecord, options: CallOptions): Promise<void> {
  const self = (await deps.readGroup(options))?.self;
  if (self === undefined) throw new CopysetError('precondition_failed', `bucket ${found.name} is not replicated`);
  const plan = (now: BucketRecord) => {
    if (isReplicated(now) || now.sites?.dropped !== undefined) throw rolesChanged(now.name);
    const sites = changedRoles(now.sites, {}, { self, newId: () => newId(deps.context.random) });
    return { sites: { ...sites, hasOptedOut: true } };
  };
  await storeSites(deps, found, plan, options);
}

/** Whether this site is a home whose copy can be trusted. */
function leads(bucket: BucketRecord): bucket is ReplicatedBucket {
  return isHome(bucket) && bucket.sites.hold !== 'restored';
}

async function findLosses(deps: SiteDependencies, bucket: ReplicatedBucket, options: CallOptions): Promise<string[]> {
  const { name, sites } = bucket;
  const { home, self, hold, isIncomplete, dropped } = sites;
  if (hold === 'restored')
    return [
      `This site was restored from an old copy, so the other sites have newer changes of bucket ${name}. To keep ` +
        `one bucket, force a failover in the site whose copy should win instead ` +
        `${orRun(cmd`copyset failover ${name} --force`)}.`,
    ];
  if (home === self && dropped === undefined) {
    const after = independent(sites, '');
    return [...guaranteesLost(name, sites, after), ...(await standbyRisks(deps, bucket, after, options))];
  }
  if (dropped === undefined) await requireCurrentRoles(deps, bucket, options);
  const losses = [
    // A home that lacks the bucket may have replaced a site that is only cut off, and still accepts writes.
    dropped === undefined &&
      `Bucket ${name} would accept writes here and in its other sites, and neither would see those of the other. If ` +
        `site ${home} is down or has lost the bucket, take over from it instead ` +
        `${orRun(cmd`copyset failover --from ${home}`)}.`,
    isIncomplete === true &&
      !(await isEmpty(deps.context.kv, bucket, options)) &&
      `This copy of bucket ${name} is incomplete. A scan copies objects out of order, so it may have a checkpoint's ` +
        'last file without the others.',
  ];
  return losses.filter((loss) => loss !== false);
}

/** Rejects with `conflict` if the home has newer roles, in which this copy may be dropped. */
async function requireCurrentRoles(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  const { home } = bucket.sites;
  const group = await deps.readGroup(options);
  if (group === undefined || !isMember(group, home)) return;
  const copies = await askForCopies(deps, { site: home, buckets: [bucket] }, options);
  for (const { roles } of copies ?? []) await adoptNewerRoles(deps, bucket, roles, options);
  const { record: now } = await findBucket(deps.context.kv, bucket.name, options);
  if (!hasSameSiteRole(bucket.sites, now.sites)) throw rolesChanged(bucket.name);
}
