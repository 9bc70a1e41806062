/**
 * The roles of a bucket say which site is its home, which sites write, and which is the standby. Only the home changes
 * them, except in a forced failover, which begins a new epoch. Sites tell each other their roles, and the newest win.
 * Two sites exchange changes only while their roles are the same, so a home that was replaced can change no site that
 * knows of the failover.
 *
 * This file decides what new roles mean for a site's own copy. A site *starts over* if its copy may contain changes
 * that are not part of the new home's history. It then forwards all requests until a scan has checked its copy.
 */
import { equalBytes } from '../../../../base/bytes.ts';
import { type BucketSites, rolesCodec, type SiteRoles } from '../../../../store/catalog/records/bucket-sites.ts';
import { isWriter, type LinkRecord } from '../../../../store/catalog/replicated.ts';

type Rank = Pick<SiteRoles, 'epoch' | 'epochSite' | 'changeCount'>;

/**
 * Compares the ranks, and returns a positive number if `left` is newer. A forced failover outranks all changes of the
 * earlier epoch. If two sites began the same epoch, the site with the lower number wins.
 */
export function compareRoles(left: Rank, right: Rank): number {
  const byEpochSite = (right.epochSite ?? 0) - (left.epochSite ?? 0);
  return left.epoch - right.epoch || byEpochSite || left.changeCount - right.changeCount;
}

export function haveSameEpoch(left: Rank, right: Rank): boolean {
  return left.epoch === right.epoch && left.epochSite === right.epochSite;
}

export function haveSameRoles(left: SiteRoles, right: SiteRoles): boolean {
  return equalBytes(rolesCodec.encode(left), rolesCodec.encode(right));
}

/**
 * Whether two records of this site have the same roles and the same ticket, and agree on whether the site was restored.
 * Work that began under the first record may then continue under the second. The other holds and `isIncomplete` may
 * differ.
 */
export function hasSameSiteRole(left: BucketSites, right: BucketSites | undefined): boolean {
  if (right === undefined || left.ticket !== right.ticket) return false;
  return (left.hold === 'restored') === (right.hold === 'restored') && haveSameRoles(left, right);
}

export function ticketOf({ writers }: SiteRoles, site: string): string | undefined {
  return writers?.find((writer) => writer.site === site)?.ticket;
}

/**
 * A site's next record. With `startsOver`, the same commit deletes the site's positions, reports and log. With
 * `rejoins`, the next scan may set writes aside without waiting for an operator.
 */
export type Transition = { readonly sites: BucketSites; readonly startsOver?: boolean; readonly rejoins?: boolean };

/** Returns the record of a copy that is no longer replicated. */
export function independent(own: BucketSites, lineage: string) {
  const { self, selfNumber, epoch, epochSite, changeCount, hasOptedOut } = own;
  const rank = { epoch, epochSite, changeCount: changeCount + 1 };
  return { self, selfNumber, home: self, replicas: [], ...rank, lineage, hasOptedOut };
}

/**
 * Returns the transition of a site that has learned that it was restored: other sites have seen changes that it has
 * forgotten. The site gives up its ticket. A replica then scans the home. A home has no copy to compare itself with, so
 * it is held until an operator forces a failover.
 */
export function whenRestored(own: BucketSites): Transition {
  const sites = { ...own, ticket: undefined, spentTicket: own.ticket, holdUntilMs: undefined };
  if (own.home === own.self) return { sites: { ...sites, hold: 'restored' }, startsOver: true };
  return { sites: { ...sites, isIncomplete: true }, startsOver: true };
}

/** Returns only the roles of a record, without the fields that describe one site's copy. */
export function onlyRoles(sites: SiteRoles): SiteRoles {
  return rolesCodec.decode(rolesCodec.encode(sites));
}

/**
 * Returns the transition of a site that hears roles which list it, or undefined if its record stays as it is. `link` is
 * the site's link from the home that its own record names.
 */
export function adoptRoles(own: BucketSites, heard: SiteRoles, link: LinkRecord | undefined): Transition | undefined {
  const { self, selfNumber, ticket, spentTicket, isIncomplete } = own;
  const order = compareRoles(heard, own);
  const wasHome = own.home === self;
  // Within an epoch, only the home changes the roles. If another site has different roles of the same rank, the home
  // has used that rank twice, so it has forgotten a change.
  if (order === 0 && wasHome && own.hold !== 'restored' && !haveSameRoles(own, heard)) return whenRestored(own);
  if (order <= 0) return undefined;
  const continued = { ...onlyRoles(heard), self, selfNumber, ticket, spentTicket, isIncomplete };
  // Roles from another site can make this site the home only in a planned move. In any other case, this site has
  // forgotten that it took over, or has forgotten changes that it confirmed before the move.
  if (heard.home === self && !wasHome && isHandedOver(own, heard, link)) return { sites: continued };
  if (heard.home === self) return whenRestored(continued);
  // A writer continues while its ticket is listed, and any other replica while its position is valid.
  const mayContinue = isWriter(own) ? isWriter(continued) : canContinue(own, heard, link);
  if (!wasHome && mayContinue) return { sites: continued };
  // If the ready standby has taken over, the writes that only the old home has were never acknowledged. They can be set
  // aside without an operator. That also holds if the old home has made one more change and has kept its standby, as it
  // does when it finds the standby's claim.
  const hasWaited = heard.losslessAt === own.changeCount - 1 && own.standby?.state === 'ready';
  const wasReplacedByStandby =
    wasHome && heard.epoch === own.epoch + 1 && (heard.losslessAt === own.changeCount || hasWaited);
  return { ...startOver(own, heard), rejoins: wasReplacedByStandby };
}

/**
 * Returns the record of a dropped copy. `last` has the last roles that this site has heard of. The copy gets a new
 * lineage, so that no other site mistakes its record for newer roles. It accepts no writes, because its clients would
 * otherwise write to a second history without noticing.
 */
export function dropped(own: BucketSites, last: SiteRoles, lineage: string): BucketSites {
  const { home, epoch, epochSite, changeCount } = last;
  const isIncomplete = own.isIncomplete === true || own.hold === 'restored' || undefined;
  return {
    ...independent(own, lineage),
    isIncomplete,
    dropped: { home, epoch, epochSite, changeCount, lineage: last.lineage },
  };
}

/** Returns the transition of a site that hears roles which leave it out, or undefined unless those roles are newer. */
export function whenLeftOut(own: BucketSites, heard: SiteRoles, lineage: string): Transition | undefined {
  return compareRoles(heard, own) > 0 ? { sites: dropped(own, heard, lineage) } : undefined;
}

/**
 * Whether these roles may make a dropped copy a replica again without `--force`. A dropped copy is read-only, so no
 * client can have written to it in the meantime.
 */
export function takesBack(roles: SiteRoles, { dropped: last }: BucketSites): boolean {
  return last !== undefined && last.lineage === roles.lineage && compareRoles(roles, last) >= 0;
}

function startOver(own: BucketSites, roles: SiteRoles): Transition {
  const { self, selfNumber, ticket, spentTicket } = own;
  const sites = { ...onlyRoles(roles), self, selfNumber, spentTicket: ticket ?? spentTicket, isIncomplete: true };
  return { sites, startsOver: true };
}

/**
 * Whether `heard` is the result of a planned move to this site. The old home hands over only to a site that has the
 * current roles and all changes. If this site has less than that, it was restored after the move.
 */
function isHandedOver(own: BucketSites, heard: SiteRoles, link: LinkRecord | undefined): boolean {
  const isNext = haveSameEpoch(own, heard) && heard.changeCount === own.changeCount + 1;
  const hasAll = (link?.applied?.sequence ?? -1) >= (heard.inherited?.sequence ?? 0);
  const isEligible = own.isIncomplete !== true && (heard.writers === undefined || isWriter(own));
  return isNext && hasAll && isEligible;
}

/** Whether the two records name the same home, and no other site has been the home in between. */
export function haveSameHome(left: SiteRoles, right: SiteRoles): boolean {
  return haveSameEpoch(left, right) && left.home === right.home && left.inherited?.nonce === right.inherited?.nonce;
}

/**
 * Whether a replica that only follows can keep its position under the roles `heard`. It can if the home is the same.
 * The log of a new home begins at the position `inherited`, so the replica must be exactly there. In a multi-primary
 * bucket, the new home has a log of its own, in which the position means nothing.
 */
function canContinue(own: BucketSites, heard: SiteRoles, link: LinkRecord | undefined): boolean {
  if (haveSameHome(own, heard)) return true;
  if (heard.writers !== undefined || link?.applied === undefined) return false;
  const hasStateOfPosition = link.appliedOfNext === 0 && link.scan === undefined;
  return hasStateOfPosition && link.applied.nonce === heard.inherited?.nonce;
}

/** Whether everything that a site had under the earlier record is certainly still part of the bucket's history. */
export function hasKeptHistory(earlier: BucketSites, later: BucketSites): boolean {
  if (earlier.lineage !== later.lineage) return false;
  const hasBecomeIncomplete = later.isIncomplete === true && earlier.isIncomplete !== true;
  if (hasBecomeIncomplete) return false;
  const isSameEpoch = haveSameEpoch(earlier, later);
  // A writer that starts over loses its ticket. The home also loses it when the bucket stops being multi-primary.
  if (isWriter(earlier)) return later.ticket === earlier.ticket || (later.writers === undefined && isSameEpoch);
  const hasTakenOver = later.epoch === earlier.epoch + 1 && later.epochSite === later.selfNumber;
  return isSameEpoch || hasTakenOver;
}

/** Whether the site is the standby, and writes wait for it. */
export function isAwaitedStandby({ standby }: SiteRoles, site: string): boolean {
  return standby?.site === site && standby.state !== 'behind';
}
