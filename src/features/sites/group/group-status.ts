/** Describes the group and its problems for `status`. */

import type { CopysetError } from '../../../base/errors.ts';
import { duplicateSite } from '../../../contracts/admin/duplicate-site.ts';
import type { GroupSiteStatus, GroupStatus } from '../../../contracts/admin/group-service.ts';
import { type Issue, issue, messagesOf } from '../../../contracts/admin/issues.ts';
import { type GroupRecord, type SiteEntry, selfOf } from '../../../store/catalog/records/group.ts';
import type { Contact } from './greetings.ts';
import { homeOf, isHome, limitFor, membersOf, partnerOf, peersOf, removedError } from './site-list.ts';

/** If clocks differ by more than this, watermarks mislead, and the earlier of two concurrent writes often wins. */
const maxSkewMs = 5_000;

export type GroupFacts = {
  readonly contactWith: (site: SiteEntry) => Contact;
  readonly nowMs: number;
  /** The addresses of the stores that greet as one site, by its number. */
  readonly duplicates: ReadonlyMap<number, readonly string[] | undefined>;
  /** Why this node cannot do its part, for example because its port is taken. */
  readonly ownFailure: string | undefined;
};

export function describeGroup(group: GroupRecord, facts: GroupFacts): GroupStatus {
  const { contactWith, nowMs, ownFailure } = facts;
  const isFailing = (site: SiteEntry) => contactWith(site).isFailing === true;
  const isRemoved = selfOf(group).isRemoved === true;
  const describe = (site: SiteEntry): GroupSiteStatus => {
    const { name, number, addresses } = site;
    const standby = partnerOf(group, site)?.name;
    if (site.id === group.self) return { name, number, addresses, standby, state: 'this-site' };
    const { lastContactMs, clockSkewMs, failure, limitBytesPerSecond: peerLimitBytesPerSecond } = contactWith(site);
    const reachable = lastContactMs === undefined || failure !== undefined ? 'connecting' : 'connected';
    const state = isRemoved || (failure !== undefined && isFailing(site)) ? 'unreachable' : reachable;
    const limits = { limitBytesPerSecond: limitFor(group, name), peerLimitBytesPerSecond };
    const cause = state === 'unreachable' && failure !== undefined ? describeCause(name, failure) : undefined;
    const isRefusing = (cause !== undefined && failure?.code === 'site.refused') || undefined;
    const contact = { state, lastContactMs, clockSkewMs, failure: cause, isRefusing } as const;
    return { name, number, addresses, standby, ...contact, ...limits };
  };
  const { formerHome } = isHome(group) ? group : contactWith(homeOf(group));
  const issues = [
    ...(isRemoved ? [describeRemoval(group)] : []),
    ...describeDuplicates(group, facts),
    ...(ownFailure === undefined ? [] : [issue('site.failed', {}, sentence(ownFailure))]),
    ...peersOf(group)
      .filter(isFailing)
      .flatMap((site) => describeFailure(group, site, contactWith(site))),
    ...peersOf(group).flatMap((site) => describeSkew(site, contactWith(site))),
  ];
  return {
    self: selfOf(group).name,
    home: homeOf(group).name,
    formerHome: membersOf(group).find(({ name }) => name === formerHome)?.name,
    isRemoved,
    sites: membersOf(group).map(describe),
    invitations: group.invitations
      .filter(({ usedBy, expiresAtMs }) => usedBy === undefined && expiresAtMs > nowMs)
      .map(({ name, expiresAtMs }) => ({ name, expiresAtMs })),
    issues,
    problems: messagesOf(issues, 'problem'),
  };
}

function describeDuplicates(group: GroupRecord, { duplicates, contactWith }: GroupFacts): Issue[] {
  const contacts = peersOf(group).map(contactWith);
  const own = contacts.find((each) => each.failure === undefined && each.duplicates !== undefined)?.duplicates;
  return membersOf(group).flatMap(({ id, name, number }) => {
    const addresses = id === group.self ? own : duplicates.get(number);
    if (addresses === undefined) return [];
    const evidence = `Site ${name} is running twice: two stores use its identity, at ${addresses.join(' and ')}.`;
    return duplicateSite(id === group.self ? {} : { site: name }, evidence);
  });
}

function describeRemoval(group: GroupRecord): Issue {
  const message = sentence(removedError(group).message);
  return { ...issue('site.removed', {}, message), commands: [{ line: 'copyset site leave' }] };
}

function describeFailure(group: GroupRecord, site: SiteEntry, { failure, copyFailure }: Contact): Issue[] {
  const { name } = site;
  const about = { site: name };
  if (failure === undefined) {
    if (copyFailure === undefined) return [];
    return [
      issue(
        'site.failed',
        about,
        sentence(`The access keys cannot be copied from site ${name}: ${copyFailure.message}`),
      ),
    ];
  }
  const advice =
    failure.code === 'site.refused'
      ? 'If you are replacing the root key, run `copyset key replace-root` with the same secret at every site, and ' +
        'restart them.'
      : '`copyset status` says what to do.';
  const code = site.id === group.home ? 'site.home_unreachable' : 'site.unreachable';
  return [issue(code, about, `${describeCause(name, failure)} ${advice}`)];
}

/** An error that has the site in its details also names it in its message. */
function describeCause(site: string, { message, details }: CopysetError): string {
  return sentence(details.site === site ? message : `No contact with site ${site}: ${message}`);
}

function describeSkew({ name }: SiteEntry, { clockSkewMs = 0 }: Contact): Issue[] {
  if (Math.abs(clockSkewMs) <= maxSkewMs) return [];
  const skew = `${Math.round(Math.abs(clockSkewMs) / 1000)} s ${clockSkewMs > 0 ? 'ahead of' : 'behind'}`;
  const message = `The clock of site ${name} is ${skew} the clock of this site. Synchronize both with NTP.`;
  return [issue('site.clock', { site: name }, message)];
}

function sentence(text: string): string {
  return text.endsWith('.') ? text : `${text}.`;
}
