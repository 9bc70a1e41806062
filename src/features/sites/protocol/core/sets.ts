/** The rules of failover sets that need no I/O. roles/sets/README.md explains the protocol. */
import type { BucketSites, SiteRoles } from '../../../../store/catalog/records/bucket-sites.ts';
import type { SetsRecord, Term } from '../../group/failover-sets.ts';
import type { GroupView } from '../../peers.ts';

export type SetName = { readonly home: string; readonly standby: string };

/** Returns the set to which the bucket belongs or which it is entering, or undefined without automatic failover. */
export function targetSetOf(roles: SiteRoles | undefined): SetName | undefined {
  if (roles?.failsOverAutomatically !== true || roles.standby === undefined) return undefined;
  return { home: roles.home, standby: roles.standby.site };
}

/** Returns the set with which the bucket fails over. */
export function setOf(roles: SiteRoles | undefined): SetName | undefined {
  return roles?.isEntering === true ? undefined : targetSetOf(roles);
}

export function isSameSet(left: SetName | undefined, right: SetName | undefined): boolean {
  return left?.home === right?.home && left?.standby === right?.standby;
}

/** Marks the roles as entering if they name another set than before. */
export function entering(before: SiteRoles, after: BucketSites): BucketSites {
  const target = targetSetOf(after);
  return isSameSet(targetSetOf(before), target) ? after : { ...after, isEntering: target && true };
}

/**
 * Whether the home could acknowledge a write under `next` that the standby lacks, while that site still counts the
 * bucket as a member of the set. After a move to the standby, no write happens without that site's knowledge.
 */
export function needsRelease(before: SiteRoles, next: SiteRoles): boolean {
  const set = setOf(before);
  if (set === undefined || next.home === set.standby) return false;
  if (!isSameSet(set, setOf(next))) return true;
  return before.standby?.state !== 'behind' && next.standby?.state === 'behind';
}

/**
 * Whether the standby has a count that the home has never sent. It has then taken over, or the home was restored. A
 * heartbeat reaches the standby first, so that site may be ahead by one. All other steps raise a count by `countStep`.
 */
export function isAhead({ heardCount }: SetsRecord, { count }: SetsRecord): boolean {
  return heardCount > count + 1;
}

export const countStep = 2;
/** The old home may have raised its count unheard, and a takeover must put the standby ahead of that too. */
export const takeoverStep = 1_000;

/** Returns the name of the active site, if this site and `site` are a protected pair. */
export function activeOf({ self, sites, partner }: GroupView, site: string, { active }: Term): string | undefined {
  if (partner !== site) return undefined;
  if (active === self.name || active === site) return active;
  return self.number < (sites.find(({ name }) => name === site)?.number ?? 0) ? self.name : site;
}

/** Of two sites that have begun the same term, the one with the lower number wins, as it does among epochs. */
export function isLaterTerm({ sites }: GroupView, heard: Term, own: Term): boolean {
  const numberOf = ({ active }: Term) => sites.find(({ name }) => name === active)?.number ?? Number.POSITIVE_INFINITY;
  return heard.term === own.term ? numberOf(heard) < numberOf(own) : heard.term > own.term;
}

export function haveSameTerm(left: Term, right: Term): boolean {
  return left.term === right.term && left.active === right.active;
}
