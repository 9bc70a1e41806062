/** Computes the roles that follow an operator's change, a planned move or a forced failover. */

import { CopysetError } from '../../../../base/errors.ts';
import { type BucketRecord, isPartialFork } from '../../../../store/catalog/records/bucket.ts';
import type { BucketSites, LogPosition, SiteRoles } from '../../../../store/catalog/records/bucket-sites.ts';
import { isReplica, isReplicated, sitesOf } from '../../../../store/catalog/replicated.ts';
import type { GroupView, Peer } from '../../peers.ts';
import { needsArbiter, type RoleChange } from '../../replication.ts';
import { haveSameRoles, independent } from './roles.ts';
import { entering } from './sets.ts';

const maxReplicas = 7;

type Home = { readonly self: Peer; readonly newId: () => string };

/** Returns the home's record after the change. If nothing changes, the result has the same roles. */
export function changedRoles(own: BucketSites | undefined, change: RoleChange, { self, newId }: Home): BucketSites {
  const names = { self: self.name, selfNumber: self.number, home: self.name };
  const before: BucketSites = { replicas: [], epoch: 0, changeCount: 0, ...own, ...names };
  const lineage = before.lineage ?? newId();
  const replicas = [...new Set(change.sites ?? before.replicas)].filter((site) => site !== self.name);
  if (replicas.length === 0) return independent(before, lineage);
  const isMultiPrimary = change.isMultiPrimary ?? before.writers !== undefined;
  const ticket = isMultiPrimary ? (before.ticket ?? newId()) : undefined;
  const others = before.writers?.filter(({ site }) => replicas.includes(site)) ?? [];
  const writers = ticket === undefined ? undefined : [{ site: self.name, ticket }, ...others];
  const standby = changedStandby(before, change);
  const isAutomatic = (change.failsOverAutomatically ?? (standby && before.failsOverAutomatically)) || undefined;
  const after: BucketSites = {
    ...before,
    replicas,
    lineage,
    ticket,
    standby,
    isDraining: undefined,
    former: change.forgetsFormer !== true && replicas.includes(before.former?.home ?? '') ? before.former : undefined,
    writers: writers?.length === before.writers?.length ? before.writers : writers,
    hasOptedOut: (change.hasOptedOut ?? before.hasOptedOut) || undefined,
    readsLatest: (change.readsLatest ?? before.readsLatest) || undefined,
    failsOverAutomatically: isAutomatic,
    movesToActive: (isAutomatic && (change.movesToActive ?? before.movesToActive)) || undefined,
    keepsLostStandby: (isAutomatic && (change.keepsLostStandby ?? before.keepsLostStandby)) || undefined,
  };
  if (haveSameRoles(before, after)) return after;
  // The replicas must scan if replication was stopped in between, or if they were writers until now. A made-up
  // `inherited` position forces that, because no replica can be at its nonce.
  const hasPaused = before.replicas.length === 0 && before.changeCount > 0;
  const mustScan = hasPaused || (before.writers !== undefined && !isMultiPrimary);
  const inherited = mustScan
    ? { sequence: 0, nonce: newId(), changes: 0, removals: 0, bytes: 0, recordBytes: 0 }
    : before.inherited;
  return entering(before, { ...after, inherited, changeCount: before.changeCount + 1 });
}

/**
 * Returns the standby after the change. If writes waited for the old standby, they wait for the new standby at once, so
 * that they are never asynchronous in between.
 */
function changedStandby({ standby }: BucketSites, change: RoleChange): BucketSites['standby'] {
  const { standby: site, suspendsStandby } = change;
  if (suspendsStandby === true) return standby && { ...standby, state: 'behind' };
  if (site === undefined || site === standby?.site) return standby;
  if (site === null) return undefined;
  return { site, state: standby === undefined || standby.state === 'behind' ? 'behind' : 'arming' };
}

/** Returns a sentence for each guarantee that the bucket loses if the home replaces its roles with `after`. */
export function guaranteesLost(bucket: string, before: SiteRoles | undefined, after: SiteRoles): string[] {
  if (before === undefined) return [];
  const { home, standby } = before;
  const leftOut = before.replicas.filter((site) => !after.replicas.includes(site));
  const all = [...new Set([...sitesOf(before), ...after.replicas])].join(',');
  const hint =
    after.replicas.length === 0 ? '' : ` To keep every site, name them all (on the command line, --sites ${all}).`;
  const stopsWaiting = standby !== undefined && standby.state !== 'behind' && after.standby?.state === 'behind';
  const losses = [
    leftOut.length > 0 &&
      `Bucket ${bucket} would no longer be replicated to site ${leftOut.join(' and site ')}, where its copy becomes ` +
        `read-only.${hint}`,
    standby !== undefined &&
      (after.standby === undefined || stopsWaiting) &&
      `Writes would not wait for the standby, site ${standby.site}, so they can be lost with site ${home}.`,
    before.failsOverAutomatically === true &&
      after.failsOverAutomatically !== true &&
      'The bucket would no longer fail over by itself.',
    standby !== undefined &&
      !releasesLostStandby(before) &&
      releasesLostStandby(after) &&
      `If the standby fails, writes would go on without it, and could then be lost with site ${home}. To let them ` +
        'fail instead, add --standby-loss wait.',
    before.readsLatest === true && after.readsLatest !== true && 'Reads could miss writes that were acknowledged.',
  ];
  return losses.filter((loss) => loss !== false);
}

type Setting = { readonly group: GroupView; readonly change: RoleChange; readonly hasArbiter: boolean };

/** Throws if an operator has asked for roles that cannot work. */
export function checkRoles(sites: BucketSites, { group, change, hasArbiter }: Setting): void {
  const { replicas, standby, writers, self, failsOverAutomatically } = sites;
  const names = group.sites.map((site) => site.name);
  // A site that was just removed stays among the replicas until a job drops it. It must not block other changes.
  const named = replicas.filter((site) => change.sites !== undefined || site === change.standby);
  const unknown = named.find((site) => !names.includes(site));
  if (unknown !== undefined)
    throw new CopysetError('not_found', `The group has no site ${unknown}. Its sites are: ${names.join(', ')}`, {
      details: { hint: '`copyset site invite` adds a site' },
    });
  const problem =
    (replicas.length === 0 && `Name at least one site besides ${self} with --sites, or use --stop`) ||
    (replicas.length > maxReplicas && `A bucket can be in at most ${maxReplicas + 1} sites`) ||
    (standby !== undefined &&
      !replicas.includes(standby.site) &&
      `The standby ${standby.site} must be one of the replicas: ${replicas.join(', ')}. Name another, or none`) ||
    (standby !== undefined &&
      writers !== undefined &&
      'A multi-primary bucket cannot have a standby, because its sites accept writes without each other') ||
    (failsOverAutomatically === true &&
      standby === undefined &&
      'Automatic failover needs a standby, because only a standby has every acknowledged write. Add --standby SITE') ||
    (change.keepsLostStandby === false &&
      failsOverAutomatically !== true &&
      'The home can release a lost standby only with automatic failover. Add --failover automatic') ||
    (change.failsOverAutomatically === true && !hasArbiter && needsArbiter);
  if (problem) throw new CopysetError('request.invalid', problem);
}

/**
 * Returns the roles with `home` as the home. The old home becomes a replica, and becomes the standby if the new home
 * was the standby. With `isTemporary`, the roles remember the former home and standby, unless this move is the return.
 */
function withHome(sites: BucketSites, home: string, isTemporary: boolean): BucketSites {
  const { standby } = sites;
  const former = sites.former ?? { home: sites.home, standby: standby?.site };
  return {
    ...sites,
    home,
    replicas: sitesOf(sites).filter((site) => site !== home),
    standby: standby?.site === home ? { ...standby, site: sites.home } : standby,
    former: isTemporary && former.home !== home ? former : undefined,
    changeCount: sites.changeCount + 1,
    movesToActive: undefined,
    isDraining: undefined,
    hold: undefined,
    holdUntilMs: undefined,
  };
}

type Move = { readonly home: string; readonly inherited: LogPosition; readonly isTemporary: boolean };

/** Returns the old home's record after a planned move. The new home has confirmed the position `inherited`. */
export function movedRoles(own: BucketSites, { home, inherited, isTemporary }: Move): BucketSites {
  const sites = { ...withHome(own, home, isTemporary), inherited };
  // Until the new home has heard of the move, each of the two sites could otherwise take the bucket from the other.
  return entering(own, { ...sites, standby: changedStandby(sites, { standby: returningStandby(own, home) }) });
}

/** A home that returns gets its former standby back, unless an operator has chosen another standby meanwhile. */
export function returningStandby(roles: SiteRoles, home: string): string | undefined {
  const { former, standby } = roles;
  if (former?.home !== home || standby?.site !== home) return undefined;
  return sitesOf(roles).find((site) => site !== home && site === former.standby);
}

type Failover = {
  /** This site's position in the old home's log, if its copy is exactly the state at that position. */
  readonly inherited: LogPosition | undefined;
  /** The other writers that answer. They stay writers, and all other writers must start over. */
  readonly survivors: readonly string[];
  readonly ticket: string;
  /** Whether this site is the ready standby, and is not known to lack an acknowledged write. */
  readonly isLossless: boolean;
};

/** Returns the record of the site that forces a failover to itself. */
export function forcedRoles(own: BucketSites, { inherited, survivors, ticket, isLossless }: Failover): BucketSites {
  const epoch = { epoch: own.epoch + 1, epochSite: own.selfNumber, inherited: undefined, losslessAt: undefined };
  // This site still has its copy, so no client was told that the bucket is deleted.
  const sites = { ...withHome(own, own.self, true), ...epoch, isDeleting: undefined };
  if (own.writers === undefined) {
    // The standby may be the old home, which is down, so writes must not wait for it until it has caught up.
    const standby = sites.standby && { ...sites.standby, state: 'behind' as const };
    return { ...sites, inherited, standby, losslessAt: isLossless ? own.changeCount : undefined };
  }
  const others = own.writers.filter(({ site }) => survivors.includes(site));
  const hold = others.length > 0 ? 'taking-over' : undefined;
  return { ...sites, writers: [{ site: own.self, ticket }, ...others], ticket, hold };
}

/**
 * Says what a pair with `partner` means for a bucket. It is `foreign` if it is internal, or if another site decides
 * its roles. An operator who has made it multi-primary or has chosen another standby has opted out, too.
 */
export function pairStateOf(bucket: BucketRecord, partner: string): 'foreign' | 'opted-out' | 'missing' | 'set' {
  const { hasOptedOut, writers, standby, failsOverAutomatically, dropped } = bucket.sites ?? {};
  const isInternal = bucket.isRootOnly === true || (isPartialFork(bucket) && !isReplicated(bucket));
  if (isInternal || isReplica(bucket) || dropped !== undefined) return 'foreign';
  if (hasOptedOut === true || writers !== undefined || (standby?.site ?? partner) !== partner) return 'opted-out';
  return failsOverAutomatically === true ? 'set' : 'missing';
}

/** Whether the home stops waiting for a standby that keeps failing; see roles/lost-standby.ts. */
export function releasesLostStandby({ failsOverAutomatically, keepsLostStandby }: SiteRoles): boolean {
  return failsOverAutomatically === true && keepsLostStandby !== true;
}
