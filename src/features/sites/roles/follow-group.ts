/**
 * What a site's departure from the group means for the replicated buckets. A departure never creates a second home:
 *
 * - The site that is gone keeps read-only copies.
 * - The buckets whose home it was keep their roles, and have no working home until another site takes over.
 * - The other buckets drop the site from their replicas. A standby is dropped only if it was removed with `--force`.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { cmd } from '../../../base/shell.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import { nameBuckets } from '../../../contracts/admin/replication-status.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isHome, isReplicated, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { readConfirmed } from '../../../store/catalog/stored.ts';
import { type GroupView, isMember } from '../peers.ts';
import { changedRoles } from '../protocol/core/change-roles.ts';
import { dropped } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { releaseStandby } from './sets/release.ts';
import { storeSites } from './store-roles.ts';
import { surveyGroup } from './survey-group.ts';

/**
 * Makes the buckets fit the list of sites. The group is read after the caller has read the buckets, so that a site
 * which has just joined is not mistaken for a removed site.
 */
export async function followGroup(deps: SiteDependencies, buckets: readonly ReplicatedBucket[], options: CallOptions) {
  if (buckets.length === 0) return;
  const read = () => deps.readGroup(options);
  const group = (await read()) ?? (await readConfirmed(deps.context.kv, read, options));
  for (const bucket of buckets) {
    const { self, selfNumber } = bucket.sites;
    if (group?.self.name !== self || group.self.number !== selfNumber) await dropCopy(deps, bucket, options);
    else if (sitesToDrop(bucket, group).length > 0) await dropSites(deps, bucket, group, options);
  }
}

function dropCopy(deps: SiteDependencies, bucket: ReplicatedBucket, options: CallOptions): Promise<unknown> {
  const plan = (now: BucketRecord) =>
    isReplicated(now) && now.sites.selfNumber === bucket.sites.selfNumber
      ? { sites: dropped(now.sites, now.sites, newId(deps.context.random)) }
      : undefined;
  return storeSites(deps, bucket, plan, options);
}

function sitesToDrop(bucket: BucketRecord, group: GroupView): string[] {
  if (!isHome(bucket) || bucket.sites.hold === 'restored') return [];
  const { replicas, standby } = bucket.sites;
  const mayGo = (site: string) => site !== standby?.site || group.forcedOut?.includes(site) === true;
  return replicas.filter((site) => !isMember(group, site) && mayGo(site));
}

function dropSites(deps: SiteDependencies, found: ReplicatedBucket, group: GroupView, options: CallOptions) {
  const plan = async (bucket: BucketRecord) => {
    const gone = sitesToDrop(bucket, group);
    if (!isReplicated(bucket) || gone.length === 0) return undefined;
    const { standby, replicas } = bucket.sites;
    const losesStandby = standby !== undefined && gone.includes(standby.site);
    if (losesStandby) deps.log.warn('A bucket has no standby, because that site was removed.', { bucket: found.name });
    const change = { sites: replicas.filter((site) => !gone.includes(site)), ...(losesStandby && { standby: null }) };
    const sites = changedRoles(bucket.sites, change, { self: group.self, newId: () => newId(deps.context.random) });
    return { sites, also: await releaseStandby(deps, bucket, sites, { ...options, force: true, isGone: true }) };
  };
  return storeSites(deps, found, plan, options);
}

/** See `Replication.lossesWithout`. */
export async function lossesWithout(deps: SiteDependencies, group: GroupView, site: string, options: CallOptions) {
  const { buckets } = await surveyGroup(deps, group, options);
  const named = (some: readonly { readonly name: string }[]) => nameBuckets(some.map(({ name }) => ({ bucket: name })));
  const homeOf = buckets.filter(({ roles }) => roles.home === site);
  const standbyOf = buckets.filter(({ roles }) => roles.standby?.site === site);
  // Any replica of a multi-primary bucket may accept writes until it hears of its removal, so catching up is not
  // enough.
  const writerOf = buckets.filter(({ roles }) => roles.writers !== undefined && roles.replicas.includes(site));
  const losses = [
    homeOf.length > 0 &&
      `Site ${site} is the home of ${named(homeOf)}, which would accept no writes and lack those that have not been ` +
        'replicated. To avoid that, first take over from it in another site ' +
        `${orRun(cmd`copyset failover --from ${site}`)}.`,
    standbyOf.length > 0 &&
      `Site ${site} is the standby of ${named(standbyOf)}, whose acknowledged writes could then be lost with the ` +
        `home. To avoid that, first choose another one ${orRun('`copyset bucket replicate BUCKET --standby SITE`')}.`,
    writerOf.length > 0 &&
      `Site ${site} accepts writes to ${named(writerOf)}, and its last ones may never be replicated. To avoid that, ` +
        "first end multi-primary writes at the bucket's home, which collects them " +
        `${orRun('`copyset bucket replicate BUCKET --no-multi-primary`')}.`,
  ];
  return losses.filter((loss) => loss !== false);
}
