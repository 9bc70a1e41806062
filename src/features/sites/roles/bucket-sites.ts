/**
 * Decides which sites have a bucket, and in which roles. The home changes the roles and tells the other sites at once.
 * A change that weakens a guarantee needs `force`. No change of the sites ever deletes an object.
 */

import { CopysetError, isCopysetError, needsForce } from '../../../base/errors.ts';
import { requireNoRules } from '../../../contracts/checkpoints/rules.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { isPlaceholder } from '../../../store/catalog/buckets.ts';
import { removesOnlyAtHome } from '../../../store/catalog/object-lock.ts';
import { type BucketRecord, isPartialFork } from '../../../store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { isReplica, isReplicated, requireHome, sourcesOf } from '../../../store/catalog/replicated.ts';
import { ask, type GroupView, isMember, isSiteFailure } from '../peers.ts';
import { changedRoles, checkRoles, guaranteesLost } from '../protocol/core/change-roles.ts';
import { hasSameSiteRole, haveSameRoles, ticketOf } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { offerBucket } from '../protocol/messages.ts';
import { isIndependentCopy, rolesChanged } from '../protocol/problems.ts';
import type { ForcedOptions, RoleChange } from '../replication.ts';
import { requireBelowBucketLimit } from './accept-offer.ts';
import { withCurrentRoles } from './agree.ts';
import { catchUpWith } from './catch-up.ts';
import { requireSites } from './enable-object-lock.ts';
import { releaseStandby, standbyRisks } from './sets/release.ts';
import { changeSites, storeSites } from './store-roles.ts';

type Request = {
  readonly group: GroupView;
  readonly name: string;
  readonly change: RoleChange;
  /** Throws if the change no longer suits the bucket. It also gets the record that the commit expects. */
  readonly check?: (bucket: BucketRecord) => void;
};

/** See `Replication.replicate`. If it is interrupted, the same call finishes the work. */
export function setRoles(deps: SiteDependencies, request: Request, options: ForcedOptions): Promise<void> {
  const attempt = (record: BucketRecord) => trySetRoles(deps, record, request, options);
  return withCurrentRoles(deps, request.name, attempt, { signal: options.signal });
}

/** Works like `setRoles` for the bucket as it was read. With `isDryRun`, it ends after the other sites' checks. */
export async function trySetRoles(
  deps: SiteDependencies,
  record: BucketRecord,
  { group, change, check }: Request,
  { force, isDryRun, ...options }: ForcedOptions & { readonly isDryRun?: boolean },
): Promise<void> {
  const { context, peers } = deps;
  const plan = (bucket: BucketRecord) => {
    checkHome(bucket);
    check?.(bucket);
    const sites = changedRoles(bucket.sites, change, { self: group.self, newId: () => newId(context.random) });
    checkRoles(sites, { group, change, hasArbiter: deps.arbiter !== undefined });
    if (sites.writers !== undefined) requireNoRules(bucket);
    return sites;
  };
  // A site that has left the group gets nothing anyway, so nothing is lost if a list of sites leaves it out.
  const lossesOf = ({ name, sites: own }: BucketRecord, next: BucketSites) =>
    guaranteesLost(name, own && { ...own, replicas: own.replicas.filter((site) => isMember(group, site)) }, next);
  const planned = plan(record);
  if (!isReplicated(record)) await requireBelowBucketLimit(deps, group.self, options);
  const added = planned.replicas.filter((site) => record.sites?.replicas.includes(site) !== true);
  // Existing replicas get the offer too, in case an earlier call was interrupted. They need not be reachable, unless
  // the change turns on `readsLatest`: a replica that missed that would go on serving stale reads.
  const needsAll = planned.readsLatest === true && record.sites?.readsLatest !== true && force !== true;
  // `force` overrules an independent copy only if the command lists the sites. An operator who forces the removal of a
  // standby does not mean to give up such a copy.
  const overrulesCopies = force === true && change.sites !== undefined;
  const offerTo = (site: string, bucket: BucketRecord, onlyChecks: boolean) =>
    ask({ peers, site }, offerBucket, { bucket, onlyChecks, force: overrulesCopies }, options).catch(
      (error: unknown) => {
        // A new replica must accept. An existing replica may be unreachable, and its refusal counts only if the command
        // names it.
        const isNeeded = needsAll || added.includes(site);
        const isNamed =
          change.sites !== undefined ||
          site === (change.failsOverAutomatically ? planned.standby?.site : change.standby);
        if (isNeeded || !isCopysetError(error) || (isNamed && error.code !== 'site.unreachable')) throw error;
      },
    );
  // In this check, `isFromOption` tells the other site that the bucket is still a placeholder.
  const isFromOption = (await isPlaceholder(context.kv, record, options)) || undefined;
  const checkOffer = (site: string) =>
    offerTo(site, { ...record, isFromOption, sites: planned }, true).then(() => [], asLoss(record, site, change));
  // The refusal names everything that `--force` would accept.
  const copies = (await Promise.all(planned.replicas.map(checkOffer))).flat();
  const losses = force === true ? [] : [...lossesOf(record, planned), ...copies];
  if (losses.length > 0) throw needsForce([...losses, ...(await standbyRisks(deps, record, planned, options))]);
  if (isDryRun === true) return;
  if (removesOnlyAtHome(record)) await requireSites(deps, added, options);
  const drained = await collectWrites(deps, record, planned, { ...options, force });
  const transition = async (bucket: BucketRecord) => {
    const sites = plan(bucket);
    if (bucket.sites !== undefined && haveSameRoles(bucket.sites, sites)) return undefined;
    // Object lock was turned on meanwhile, so the command must begin again and raise the levels of the new sites.
    if (removesOnlyAtHome(bucket) && !removesOnlyAtHome(record)) throw rolesChanged(bucket.name);
    // A site may have become a writer since the bucket was read, and its writes have not been collected.
    const isCollected = drained !== undefined && hasSameSiteRole(drained, bucket.sites);
    const hasUncollected = !isCollected && leavingWriters(bucket, sites).length > 0;
    if (force !== true && (hasUncollected || lossesOf(bucket, sites).length > 0)) throw rolesChanged(bucket.name);
    // A suspension is one step of many in a failover, so its `force` does not extend to the arbiter.
    const overrulesArbiter = force === true && change.suspendsStandby !== true;
    if (!isReplicated(bucket)) return { sites };
    return { sites, also: await releaseStandby(deps, bucket, sites, { ...options, force: overrulesArbiter }) };
  };
  const stored = await storeSites(deps, record, transition, options);
  await Promise.all(planned.replicas.map((site) => offerTo(site, stored, false)));
}

/** For `catch`: returns the loss if `force` would overrule the site's refusal, and otherwise throws it again. */
function asLoss({ name }: BucketRecord, site: string, change: RoleChange): (error: unknown) => string[] {
  return (error) => {
    if (change.sites === undefined || !isIndependentCopy(error)) throw error;
    return [
      `Site ${site} has an independent bucket ${name}, which clients may be writing to. It would become a replica ` +
        'again: objects that were deleted there return, and its own writes stop being visible. A rejoin sets ' +
        'those aside.',
    ];
  };
}

function checkHome(bucket: BucketRecord): void {
  const refuse = (problem: string) => new CopysetError('precondition_failed', `Bucket ${bucket.name} ${problem}`);
  if (bucket.isRootOnly === true) throw refuse('belongs to a rejoin, and cannot be replicated');
  // A restore adds versions with their old ids. If one of them had a tombstone, the replicas would ignore it.
  if (bucket.restore !== undefined) throw refuse('is being restored from a backup. Finish the restore first');
  if (isPartialFork(bucket) && !isReplicated(bucket)) throw refuse('is a fork that is being filled or removed');
  if (isReplica(bucket)) throw refuse(`has its home in site ${bucket.sites.home}. Run the command there`);
  requireHome(bucket);
}

function leavingWriters(bucket: BucketRecord, next: BucketSites): string[] {
  return isReplicated(bucket) ? sourcesOf(bucket.sites).filter((site) => ticketOf(next, site) === undefined) : [];
}

/**
 * Makes the other writers stop, and catches up with those that lose their role. If that fails, all writers resume,
 * unless `force` gives up the missing writes. Resolves with the roles under which the writers have stopped, or with
 * undefined if no writer loses its role.
 */
export async function collectWrites(
  deps: SiteDependencies,
  found: BucketRecord,
  next: BucketSites,
  { force, ...options }: ForcedOptions,
): Promise<BucketSites | undefined> {
  const leaving = leavingWriters(found, next);
  if (!isReplicated(found) || leaving.length === 0) return undefined;
  const drain = (isDraining: true | undefined) => (sites: BucketSites) => ({
    sites: { ...sites, isDraining, changeCount: sites.changeCount + 1 },
  });
  const bucket = await changeSites(deps, found, drain(true), options);
  for (const site of leaving)
    await catchUpWith({ deps, bucket, site }, options).catch(async (error: unknown) => {
      if (force === true && isSiteFailure(error)) return;
      await changeSites(deps, bucket, drain(undefined), { signal: deps.stopping });
      if (!isSiteFailure(error)) throw error;
      throw needsForce([`Site ${site} may have writes that this site lacks, and they would never arrive.`]);
    });
  return bucket.sites;
}
