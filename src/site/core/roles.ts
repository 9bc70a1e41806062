/**
 * The roles of a bucket say which site is its home, which sites write, and which is the standby. Only the home changes
 * them, except in a forced failover, which begins a new epoch. Sites tell each other their roles, and the newest win.
 * Two sites exchange changes only while their roles are the same, so a home that was replaced cannot reach anybody.
 *
 * This file decides what new roles mean for a site's own copy. A site *starts over* if its copy may contain changes
 * that are not part of the new home's history. It then forwards all requests until a scan has checked its copy.
 */
import { equalBytes } from '../../base/bytes.ts';
import { type BucketSites, type Roles, rolesCodec } from '../../catalog/records/bucket-sites.ts';
import type { LinkRecord } from '../../catalog/records/link.ts';
import { isWriter } from '../../catalog/replicated.ts';

type Rank = Pick<Roles, 'epoch' | 'epochSite' | 'changeCount'>;

/** Returns a positive number if `left` is newer. Any forced failover outranks all changes of the home before it. */
export function compareRoles(left: Rank, right: Rank): number {
  const byEpochSite = (right.epochSite ?? 0) - (left.epochSite ?? 0);
  return left.epoch - right.epoch || byEpochSite || left.changeCount - right.changeCount;
}

export function haveSameEpoch(left: Rank, right: Rank): boolean {
  return left.epoch === right.epoch && left.epochSite === right.epochSite;
}

export function haveSameRoles(left: Roles, right: Roles): boolean {
  return equalBytes(rolesCodec.encode(left), rolesCodec.encode(right));
}

/** Whether a site plays the same part in both records. Work that began under one may then continue under the other. */
export function hasSameSiteRole(left: BucketSites, right: BucketSites | undefined): boolean {
  if (right === undefined || left.ticket !== right.ticket) return false;
  return (left.hold === 'restored') === (right.hold === 'restored') && haveSameRoles(left, right);
}

export function ticketOf({ writers }: Roles, site: string): string | undefined {
  return writers?.find((writer) => writer.site === site)?.ticket;
}

/** A site's next record. `rejoins` lets its scan set writes aside without an operator. */
export type Transition = { readonly sites: BucketSites; readonly startsOver?: boolean; readonly rejoins?: boolean };

/** Returns the record of a copy that is no longer replicated. */
export function independent({ self, selfNumber, epoch, epochSite, changeCount }: BucketSites, lineage: string) {
  return { self, selfNumber, home: self, replicas: [], epoch, epochSite, changeCount: changeCount + 1, lineage };
}

/** Returns what a site does when it learns that it has forgotten changes which other sites have seen. */
export function whenRestored(own: BucketSites): Transition {
  const sites = { ...own, ticket: undefined, spentTicket: own.ticket, holdUntilMs: undefined };
  if (own.home === own.self) return { sites: { ...sites, hold: 'restored' }, startsOver: true };
  return { sites: { ...sites, isIncomplete: true }, startsOver: true };
}

/** Returns only the roles of a record, without the fields that describe one site's copy. */
export function onlyRoles(sites: Roles): Roles {
  return rolesCodec.decode(rolesCodec.encode(sites));
}

/**
 * Returns what a site does when another site tells it roles that list it, or undefined if they are no news. `link` is
 * its link from the site that it has so far taken for the home.
 */
export function adoptRoles(own: BucketSites, heard: Roles, link: LinkRecord | undefined): Transition | undefined {
  const { self, selfNumber, ticket, spentTicket, isIncomplete } = own;
  const order = compareRoles(heard, own);
  const wasHome = own.home === self;
  // Only the home changes the roles within an epoch, so it has forgotten a change if it does not know them.
  if (order === 0 && wasHome && own.hold !== 'restored' && !haveSameRoles(own, heard)) return whenRestored(own);
  if (order <= 0) return undefined;
  const continued = { ...onlyRoles(heard), self, selfNumber, ticket, spentTicket, isIncomplete };
  // A site becomes the home through the decision of another one only in a planned move.
  if (heard.home === self && !wasHome && isHandedOver(own, heard, link)) return { sites: continued };
  if (heard.home === self) return whenRestored(continued);
  // A writer continues while its ticket is listed, and any other replica while its position is valid.
  if (!wasHome && (isWriter(own) ? isWriter(continued) : canContinue(own, heard, link))) return { sites: continued };
  const wasReplacedByStandby = wasHome && heard.epoch === own.epoch + 1 && heard.losslessAt === own.changeCount;
  return { ...startOver(own, heard), rejoins: wasReplacedByStandby };
}

/**
 * Returns the record of a copy that the bucket's other sites have left behind, whose last known roles are `last`. The
 * copy gets a new lineage, so that no other site takes its record for new roles. It accepts no writes, because its
 * clients would otherwise write to a second history without noticing.
 */
export function dropped(own: BucketSites, last: Roles, lineage: string): BucketSites {
  const { home, epoch, epochSite, changeCount } = last;
  const isIncomplete = own.isIncomplete === true || own.hold === 'restored' || undefined;
  return {
    ...independent(own, lineage),
    isIncomplete,
    dropped: { home, epoch, epochSite, changeCount, lineage: last.lineage },
  };
}

/** Returns what a site does when it hears of roles that leave it out, or undefined if they are no news. */
export function whenLeftOut(own: BucketSites, heard: Roles, lineage: string): Transition | undefined {
  return compareRoles(heard, own) > 0 ? { sites: dropped(own, heard, lineage) } : undefined;
}

/** Whether the roles may make a dropped copy a replica again. That takes nothing from clients, who cannot write. */
export function takesBack(roles: Roles, { dropped: last }: BucketSites): boolean {
  return last !== undefined && last.lineage === roles.lineage && compareRoles(roles, last) >= 0;
}

function startOver({ self, selfNumber, ticket, spentTicket }: BucketSites, roles: Roles): Transition {
  const sites = { ...onlyRoles(roles), self, selfNumber, spentTicket: ticket ?? spentTicket, isIncomplete: true };
  return { sites, startsOver: true };
}

/** The old home hands over only to a site that has everything. If this site lacks something, it was restored. */
function isHandedOver(own: BucketSites, heard: Roles, link: LinkRecord | undefined): boolean {
  const isNext = haveSameEpoch(own, heard) && heard.changeCount === own.changeCount + 1;
  const hasAll = (link?.applied?.sequence ?? -1) >= (heard.inherited?.sequence ?? 0);
  return isNext && hasAll && own.isIncomplete !== true && (heard.writers === undefined || isWriter(own));
}

/** Whether the two records name the same home, and no other site has been the home in between. */
export function haveSameHome(left: Roles, right: Roles): boolean {
  return haveSameEpoch(left, right) && left.home === right.home && left.inherited?.nonce === right.inherited?.nonce;
}

/**
 * Whether the position of a replica that accepts no writes is valid in the log of the home that `heard` names. Unless
 * the bucket is multi-primary, the log of a new home begins at the position that it has inherited.
 */
function canContinue(own: BucketSites, heard: Roles, link: LinkRecord | undefined): boolean {
  if (haveSameHome(own, heard)) return true;
  if (heard.writers !== undefined || link?.applied === undefined) return false;
  return link.applied.nonce === heard.inherited?.nonce && link.appliedOfNext === 0 && link.scan === undefined;
}

/** Whether everything that a site had under the earlier record is certainly still part of the bucket's history. */
export function hasKeptHistory(earlier: BucketSites, later: BucketSites): boolean {
  if (earlier.lineage !== later.lineage) return false;
  if (later.isIncomplete === true && earlier.isIncomplete !== true) return false;
  if (isWriter(earlier))
    return later.ticket === earlier.ticket || (later.writers === undefined && haveSameEpoch(earlier, later));
  return haveSameEpoch(earlier, later) || (later.epoch === earlier.epoch + 1 && later.epochSite === later.selfNumber);
}
