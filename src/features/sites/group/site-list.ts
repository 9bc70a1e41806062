/** Pure functions on the list of a group's sites. */
import { present } from '../../../base/assert.ts';
import { CopysetError } from '../../../base/errors.ts';
import { pick, type Random } from '../../../base/random.ts';
import { type GroupRecord, type SiteEntry, selfOf } from '../../../store/catalog/records/group.ts';

const maxSiteNumber = 255;

export function homeOf({ sites, home }: GroupRecord): SiteEntry {
  return present(
    sites.find(({ id }) => id === home),
    'the home of the group',
  );
}

export function isHome({ self, home }: GroupRecord): boolean {
  return self === home;
}

/** Returns this site and all others that have not been removed. */
export function membersOf({ sites, self }: GroupRecord): SiteEntry[] {
  return sites.filter(({ id, isRemoved }) => isRemoved !== true || id === self);
}

/** Returns the sites that this site talks to. A removed site talks to none. */
export function peersOf(group: GroupRecord): SiteEntry[] {
  return selfOf(group).isRemoved === true ? [] : membersOf(group).filter(({ id }) => id !== group.self);
}

/** Returns the names of the sites that were removed with `--force`, unless a newer site has the same name. */
export function forcedOutOf({ sites }: GroupRecord): string[] {
  const latest = new Map(sites.map((site) => [site.name, site]));
  return [...latest.values()].filter(({ isForcedOut }) => isForcedOut === true).map(({ name }) => name);
}

/** Returns the other member of the protected pair to which the site belongs. */
export function partnerOf({ sites }: GroupRecord, { name, pairing, isRemoved }: SiteEntry): SiteEntry | undefined {
  if (isRemoved === true) return undefined;
  return sites.find(
    (site) => site.isRemoved !== true && site.name === pairing?.partner && site.pairing?.partner === name,
  );
}

/** Throws `not_found` unless another site of the group has this name. */
export function findPeer(group: GroupRecord, name: string): SiteEntry {
  const found = membersOf(group).find((site) => site.name === name);
  if (found?.id === group.self) throw new CopysetError('request.invalid', `${name} is this site; name another one`);
  if (found !== undefined) return found;
  throw new CopysetError('not_found', `The group has no site ${name}; \`copyset site ls\` shows the names`, {
    details: { what: 'site' },
  });
}

/** Throws unless this site is the group's home. `action` is the subject of a sentence, such as "Inviting a site". */
export function requireHome(group: GroupRecord, action: string): void {
  if (isHome(group)) return;
  if (selfOf(group).isRemoved === true) throw removedError(group);
  const { name } = homeOf(group);
  throw new CopysetError('site.not_home', `${action} is up to the group's home. Run the command at site ${name}`);
}

/** Returns the bandwidth limit that this site has set for another one. */
export function limitFor({ limits }: GroupRecord, name: string): number | undefined {
  return limits.find(({ site }) => site === name)?.bytesPerSecond;
}

export function removedError(group: GroupRecord): CopysetError {
  return new CopysetError(
    'precondition_failed',
    `This site (${selfOf(group).name}) was removed from its group, or replaced by another site. Its copies of ` +
      'replicated buckets are read-only, and it does not learn when access keys are revoked. Send its clients to ' +
      'another site, or run `copyset site leave` to make it independent',
  );
}

/**
 * Returns the number for a new site. The first home takes the lowest free number. A later home cannot know which
 * numbers an earlier home gives out while they have no contact, so it draws a random number from the upper half.
 */
export function nextNumber({ sites, epoch }: GroupRecord, random: Random): number {
  const all = Array.from({ length: maxSiteNumber }, (_, at) => at + 1);
  const free = all.filter((number) => !sites.some((site) => site.number === number));
  const [lowest] = free;
  const upper = free.filter((number) => number > maxSiteNumber / 2);
  if (lowest !== undefined) return epoch === 0 || upper.length === 0 ? lowest : pick(random, upper);
  const problem = `${maxSiteNumber} sites have joined this group, and their numbers are never used again`;
  throw new CopysetError('precondition_failed', `${problem}. Found a new group`);
}

export function withSite(group: GroupRecord, id: string, change: Partial<SiteEntry>): GroupRecord {
  return { ...group, sites: group.sites.map((site) => (site.id === id ? { ...site, ...change } : site)) };
}

export function withoutSite(
  group: GroupRecord,
  id: string,
  { force }: { readonly force?: boolean | undefined } = {},
): GroupRecord {
  return withSite(group, id, removal(force === true));
}

function removal(isForced: boolean): Partial<SiteEntry> {
  return { isRemoved: true, addresses: [], ...(isForced && { isForcedOut: true }) };
}

/**
 * Merges the list of a home with entries that it lacks. A site that is removed in either list stays removed. If two
 * sites have the same number or name, one of them is removed:
 * - With `own`, the site that is not in the first list. The current home prevails over an earlier home.
 * - With `by-time`, the number stays with the site that joined first, and the name goes to the site that joined last,
 *   as if it had replaced the other. That is for a restored home, which may have given out a forgotten number or name
 *   again.
 */
export function mergeSites(
  own: readonly SiteEntry[],
  others: readonly SiteEntry[],
  preference: 'own' | 'by-time',
): SiteEntry[] {
  const all = [...own, ...others];
  const ownFirst = all.filter(({ id }, at) => all.findIndex((site) => site.id === id) === at);
  const sites = ownFirst.toSorted((left, right) => left.joinedAtMs - right.joinedAtMs);
  const [forNumber, forName] = preference === 'own' ? [ownFirst, ownFirst] : [sites, sites.toReversed()];
  const removed = new Set(all.filter(({ isRemoved }) => isRemoved === true).map(({ id }) => id));
  // Two sites of one list have the same number only if an earlier merge has already decided between them.
  const isDecided = (...pair: SiteEntry[]) =>
    [own, others].some((list) => pair.every(({ id }) => list.some((site) => site.id === id)));
  for (const [at, site] of forNumber.entries())
    if (forNumber.slice(0, at).some((rival) => rival.number === site.number && !isDecided(rival, site)))
      removed.add(site.id);
  for (const [at, { id, name }] of forName.entries())
    if (forName.slice(0, at).some((rival) => rival.name === name && !removed.has(rival.id))) removed.add(id);
  const isForcedOut = (id: string) => all.some((site) => site.id === id && site.isForcedOut === true);
  const asRemoved = (site: SiteEntry) => ({ ...site, ...removal(isForcedOut(site.id)) });
  const withLatestPairing = (site: SiteEntry): SiteEntry => {
    const { pairing } = others.find(({ id }) => id === site.id) ?? site;
    return pairing !== undefined && pairing.atMs > (site.pairing?.atMs ?? 0) ? { ...site, pairing } : site;
  };
  return sites.map(withLatestPairing).map((site) => (removed.has(site.id) ? asRemoved(site) : site));
}
