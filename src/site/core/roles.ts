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
export function playsSamePart(left: BucketSites, right: BucketSites | undefined): boolean {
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
  const order = compareRoles(heard, own.droppedAt ?? own);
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
 * Returns what a site does when it hears of roles that leave it out. A replica becomes an independent bucket. A home
 * that was replaced must not, because its clients would go on writing to it.
 */
export function whenLeftOut(own: BucketSites, heard: Roles, lineage: string): Transition | undefined {
  if (compareRoles(heard, own.droppedAt ?? own) <= 0) return undefined;
  const wasHome = own.home === own.self || own.droppedAt !== undefined;
  if (!wasHome || heard.home === own.self) return { sites: independent(own, lineage) };
  // No home has made these roles. They get the lowest rank, so that no other site takes them over. This site itself
  // remembers the real rank, because a site that has missed the change may still tell it earlier roles.
  const { epoch, epochSite, changeCount } = heard;
  const roles = { lineage: own.lineage, home: heard.home, replicas: [own.self], epoch: 0, changeCount: 0 };
  const { sites } = startOver(own, roles);
  return { sites: { ...sites, droppedAt: { epoch, epochSite, changeCount } }, startsOver: true };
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
