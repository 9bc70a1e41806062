/**
 * Decides which sites have a bucket, and in which roles. The home changes the roles and tells the other sites at once.
 * A replica that is left out, or whose home has left the group, becomes an independent bucket. No change of the sites
 * ever deletes an object.
 */

import type { CallOptions } from '../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../base/errors.ts';
import { newId } from '../base/ids.ts';
import { isEmpty } from '../catalog/buckets.ts';
import { removesOnlyAtHome } from '../catalog/object-lock.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../catalog/records/bucket.ts';
import type { BucketSites } from '../catalog/records/bucket-sites.ts';
import { linkKey, linkReportKey } from '../catalog/records/link.ts';
import {
  isHome,
  isReplica,
  isReplicated,
  type ReplicatedBucket,
  requireHome,
  sharedSettings,
  sitesOf,
  sourcesOf,
} from '../catalog/replicated.ts';
import { asRead, readRecord, transact } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { checkBucketName } from '../object/names.ts';
import { catchUpWith } from './catch-up.ts';
import { changedRoles, checkRoles } from './core/change-roles.ts';
import { haveSameRoles, independent, onlyRoles, playsSamePart, ticketOf } from './core/roles.ts';
import { raiseLevels } from './enable-object-lock.ts';
import { type BucketName, offerBucket } from './link/messages.ts';
import { independentCopy, replicatedElsewhere, rolesChanged, stopsRestoredHome } from './link/problems.ts';
import type { SiteParts } from './parts.ts';
import { ask, type GroupView, isMember, type Peer } from './peers.ts';
import type { ForcedOptions, RoleChange } from './replication.ts';
import { isSiteFailure, withCurrentRoles } from './roles/agree.ts';
import { releaseStandby } from './roles/arbiter.ts';
import { askForCopies } from './roles/copies.ts';
import { changeSites, hearRoles, storeSites } from './roles/store-roles.ts';

type Request = { readonly group: GroupView; readonly name: string; readonly change: RoleChange };

/** See `Replication.replicate`. If it is interrupted, the same call finishes the work. */
export function setRoles(parts: SiteParts, request: Request, options: ForcedOptions): Promise<void> {
  const attempt = (record: BucketRecord) => trySetRoles(parts, record, request, options);
  return withCurrentRoles(parts, request.name, attempt, { signal: options.signal });
}

async function trySetRoles(
  parts: SiteParts,
  record: BucketRecord,
  { group, change }: Request,
  { force, ...options }: ForcedOptions,
): Promise<void> {
  const { context, peers } = parts;
  const plan = (bucket: BucketRecord) => {
    checkHome(bucket);
    const sites = changedRoles(bucket.sites, change, { self: group.self, newId: () => newId(context.random) });
    checkRoles(sites, { group, change, hasArbiter: parts.arbiter !== undefined });
    return sites;
  };
  const planned = plan(record);
  const added = planned.replicas.filter((site) => record.sites?.replicas.includes(site) !== true);
  // An earlier replica gets the offer too, in case an earlier call was interrupted. It need not be reachable, unless it
  // would then go on serving stale reads.
  const needsAll = planned.readsLatest === true && record.sites?.readsLatest !== true && force !== true;
  const offerToAll = (bucket: BucketRecord, onlyChecks: boolean) =>
    Promise.all(
      planned.replicas.map((site) =>
        ask({ peers, site }, offerBucket, { bucket, onlyChecks, force }, options).catch((error: unknown) => {
          if (needsAll || added.includes(site) || !isCopysetError(error, 'site.unreachable')) throw error;
        }),
      ),
    );
  await offerToAll({ ...record, sites: planned }, true);
  if (removesOnlyAtHome(record)) await raiseLevels(parts, added, options);
  const drained = force === true ? undefined : await collectWrites(parts, record, planned, options);
  const transition = async (bucket: BucketRecord) => {
    const sites = plan(bucket);
    if (bucket.sites !== undefined && haveSameRoles(bucket.sites, sites)) return undefined;
    if (removesOnlyAtHome(bucket) && !removesOnlyAtHome(record)) throw rolesChanged(bucket.name);
    // A site may have become a writer since the bucket was read, and its writes have not been collected.
    const isCollected = drained !== undefined && playsSamePart(drained, bucket.sites);
    if (force !== true && !isCollected && leavingWriters(bucket, sites).length > 0) throw rolesChanged(bucket.name);
    if (isReplicated(bucket)) await releaseStandby(parts, bucket, sites, { ...options, force });
    return { sites };
  };
  await offerToAll(await storeSites(parts, record, transition, options), false);
}

function checkHome(bucket: BucketRecord): void {
  const refuse = (problem: string) => new CopysetError('precondition_failed', `Bucket ${bucket.name} ${problem}`);
  if (bucket.isRootOnly === true) throw refuse('belongs to a rejoin, and cannot be replicated');
  if (isReplica(bucket)) throw refuse(`has its home in site ${bucket.sites.home}. Run the command there`);
  requireHome(bucket);
}

function leavingWriters(bucket: BucketRecord, next: BucketSites): string[] {
  return isReplicated(bucket) ? sourcesOf(bucket.sites).filter((site) => ticketOf(next, site) === undefined) : [];
}

/**
 * Makes the other writers stop, and catches up with those that lose their role. If that fails, all write again.
 * Resolves with the roles under which they have stopped, or with undefined if no writer loses its role.
 */
async function collectWrites(
  parts: SiteParts,
  found: BucketRecord,
  next: BucketSites,
  options: CallOptions,
): Promise<BucketSites | undefined> {
  const leaving = leavingWriters(found, next);
  if (!isReplicated(found) || leaving.length === 0) return undefined;
  const drain = (isDraining: true | undefined) => (sites: BucketSites) => ({
    sites: { ...sites, isDraining, changeCount: sites.changeCount + 1 },
  });
  const bucket = await changeSites(parts, found, drain(true), options);
  for (const site of leaving)
    await catchUpWith({ parts, bucket, site }, options).catch(async (error: unknown) => {
      await changeSites(parts, bucket, drain(undefined), { signal: parts.stopping });
      if (!isSiteFailure(error)) throw error;
      const advice = 'Try again later, or add --force to go on without them';
      throw new CopysetError('precondition_failed', `Site ${site} may have writes that this site lacks. ${advice}`);
    });
  return bucket.sites;
}

/** Takes the sites that have left the group out of a bucket whose home this site is. */
export async function removeSites(parts: SiteParts, name: BucketName, group: GroupView, options: CallOptions) {
  const stays = (site: string) => isMember(group, site);
  const plan = async (bucket: BucketRecord) => {
    if (!isHome(bucket) || bucket.sites.hold === 'restored' || bucket.sites.replicas.every(stays)) return undefined;
    const { standby, replicas } = bucket.sites;
    const losesStandby = standby !== undefined && !stays(standby.site);
    if (losesStandby) parts.log.warn('A bucket has no standby, because that site was removed.', { bucket: name.name });
    const change = { sites: replicas.filter(stays), ...(losesStandby && { standby: null }) };
    const sites = changedRoles(bucket.sites, change, { self: group.self, newId: () => newId(parts.context.random) });
    await releaseStandby(parts, bucket, sites, { ...options, force: true });
    return { sites };
  };
  await storeSites(parts, name, plan, options);
}

export type Offer = {
  readonly bucket: BucketRecord;
  readonly self: Peer;
  readonly from: string;
  readonly onlyChecks?: boolean;
  readonly force?: boolean | undefined;
};

/**
 * Creates the replica. An independent copy of the same bucket may be in use, so it becomes a replica again only if it
 * is empty or with `force`. Its scan stops if it has versions of its own. Rejects with `already_exists` if another
 * bucket has the name.
 */
export async function acceptOffer(parts: SiteParts, offer: Offer, options: CallOptions): Promise<void> {
  const { bucket: offered, self, from, onlyChecks, force } = offer;
  const { kv, bucketDefaults } = parts.context;
  const { name, id, createdAtMs } = offered;
  checkBucketName(name);
  if (offered.sites?.home !== from || !offered.sites.replicas.includes(self.name))
    throw new CopysetError('site.refused', `Site ${from} offered a bucket that it does not replicate to ${self.name}`);
  const roles = onlyRoles(offered.sites);
  // If the roles list this site as a writer, that was its predecessor, whose log is gone.
  const spentTicket = ticketOf(roles, self.name);
  const sites = { ...roles, self: self.name, selfNumber: self.number, spentTicket, isIncomplete: true };
  const key = bucketKey(name);
  const attempt = async () => {
    const stored = await readRecord(kv, bucketCodec, key, options);
    const own = stored?.record ?? { ...bucketDefaults, name, id, createdAtMs };
    const isKnown = own.id === id && isReplicated(own) && own.sites.lineage === roles.lineage;
    if (!isKnown && isReplicated(own)) throw replicatedElsewhere(own);
    if (own.id !== id)
      throw new CopysetError(
        'already_exists',
        `Site ${self.name} has another bucket named ${name}. Delete it there first`,
        { details: { hint: 'or leave that site out' } },
      );
    if (!isKnown && force !== true && !(await isEmpty(kv, own, options))) throw independentCopy(name, self.name);
    if (isKnown || onlyChecks === true) return { commit: {}, value: own };
    const value = { ...own, ...sharedSettings(offered), sites };
    const stale = sitesOf(roles).flatMap((site) => [
      linkKey(id, site),
      linkReportKey(id, { from: site, to: self.name }),
    ]);
    const put = [{ key, value: bucketCodec.encode(value) }];
    return { commit: { expect: [asRead(key, stored)], put, delete: stale }, value };
  };
  const bucket = await transact(kv, attempt, options);
  if (onlyChecks === true) return;
  await hearRoles(parts, bucket, roles, options);
  parts.onNewRoles();
}

/** Throws if this site's replica is in a scan, which may have copied objects out of order. */
export async function refuseUnfinishedScan(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<void> {
  if (bucket.sites?.isIncomplete !== true || (await isEmpty(kv, bucket, options))) return;
  throw new CopysetError(
    'precondition_failed',
    `This replica of bucket ${bucket.name} is in the middle of a scan, which copies objects out of order. ` +
      "It may have a checkpoint's last file without the others; trust only what was written before its watermark. " +
      `To keep it anyway, run \`copyset bucket replicate ${bucket.name} --stop --force\``,
  );
}

/**
 * Makes this site's copy an independent bucket. The home keeps its lineage, so its replicas follow when they hear of
 * the change. The decision of any other site concerns only its own copy. So does that of a home that was restored,
 * which needs `force`.
 */
export async function detach(parts: SiteParts, name: BucketName, options: ForcedOptions): Promise<void> {
  const plan = async (bucket: BucketRecord) => {
    if (!isReplicated(bucket)) return undefined;
    const isRestored = bucket.sites.hold === 'restored';
    if (isRestored && options.force !== true) throw stopsRestoredHome(bucket.name);
    const leads = isHome(bucket) && !isRestored;
    const sites = independent(bucket.sites, (leads && bucket.sites.lineage) || newId(parts.context.random));
    if (leads) await releaseStandby(parts, bucket, sites, options);
    return { sites };
  };
  await storeSites(parts, name, plan, { signal: options.signal });
}

/**
 * Makes a replica independent whose home has left the group. The home may have moved before that without this site's
 * knowledge, so nothing happens until all remaining sites of the bucket have answered.
 */
export async function outliveHome(parts: SiteParts, bucket: ReplicatedBucket, group: GroupView, options: CallOptions) {
  const { self, replicas } = bucket.sites;
  for (const site of replicas.filter((each) => each !== self && isMember(group, each))) {
    const copies = await askForCopies(parts, { site, buckets: [bucket] }, options);
    if (copies === undefined) return;
    for (const { roles } of copies) await hearRoles(parts, bucket, roles, options);
  }
  const plan = ({ sites }: BucketRecord) =>
    playsSamePart(bucket.sites, sites) ? { sites: independent(bucket.sites, newId(parts.context.random)) } : undefined;
  if (!isReplicated(await storeSites(parts, bucket, plan, options)))
    parts.log.warn('A bucket is no longer replicated, because its home has left the group.', { bucket: bucket.name });
}
