/** Describes the group and its problems for `status`. */
import type { GroupSiteStatus, GroupStatus } from '../../admin/group-service.ts';
import type { GroupRecord, SiteEntry } from '../../catalog/records/group.ts';
import type { Contact } from './greetings.ts';
import { homeOf, membersOf, peersOf, removedError, selfOf } from './site-list.ts';

/** Beyond this difference, watermarks mislead, and the earlier of two concurrent writes often becomes current. */
const maxSkewMs = 5_000;

export type GroupFacts = {
  readonly contactWith: (site: SiteEntry) => Contact;
  readonly nowMs: number;
  /** Why this node cannot do its part, for example because its port is taken. */
  readonly ownFailure: string | undefined;
};

export function describeGroup(group: GroupRecord, facts: GroupFacts): GroupStatus {
  const { contactWith, nowMs, ownFailure } = facts;
  const isFailing = (site: SiteEntry) => contactWith(site).isFailing === true;
  const isRemoved = selfOf(group).isRemoved === true;
  const describe = (site: SiteEntry): GroupSiteStatus => {
    const { name, number, addresses } = site;
    if (site.id === group.self) return { name, number, addresses, state: 'this-site' };
    const { lastContactMs, clockSkewMs, failure } = contactWith(site);
    const reachable = lastContactMs === undefined || failure !== undefined ? 'connecting' : 'connected';
    const state = isRemoved || (failure !== undefined && isFailing(site)) ? 'unreachable' : reachable;
    const limitBytesPerSecond = group.limits.find((limit) => limit.site === name)?.bytesPerSecond;
    return { name, number, addresses, state, lastContactMs, clockSkewMs, limitBytesPerSecond };
  };
  const problems = [
    ...(isRemoved ? [removedError(group).message] : []),
    ...(ownFailure === undefined ? [] : [ownFailure]),
    ...peersOf(group)
      .filter(isFailing)
      .flatMap((site) => describeFailure(group, site, contactWith(site))),
    ...peersOf(group).flatMap((site) => describeSkew(site, contactWith(site))),
  ];
  return {
    self: selfOf(group).name,
    home: homeOf(group).name,
    isRemoved,
    sites: membersOf(group).map(describe),
    invitations: group.invitations
      .filter(({ usedBy, expiresAtMs }) => usedBy === undefined && expiresAtMs > nowMs)
      .map(({ name, expiresAtMs }) => ({ name, expiresAtMs })),
    problems: problems.map(sentence),
  };
}

function describeFailure(group: GroupRecord, site: SiteEntry, { failure, copyFailure }: Contact): string[] {
  const { name } = site;
  if (failure !== undefined) {
    const where = group.self === group.home ? '' : ` at site ${homeOf(group).name}`;
    const advice =
      site.id === group.home
        ? "It is the group's home, so this site does not learn about changes of access keys. `copyset key disable` " +
          'still works here. If the home stays down, run `copyset site take-over --force` at one site'
        : 'Replication continues by itself when the site is back. ' +
          `If it was rebuilt, run \`copyset site invite ${name} --replace\`${where}. If it is gone for good, run ` +
          `\`copyset site remove ${name}\`${where}`;
    const subject = failure.message.includes(`site ${name}`) ? '' : `No contact with site ${name}: `;
    return [`${subject}${sentence(failure.message)} ${advice}`];
  }
  return copyFailure ? [`The access keys cannot be copied from site ${name}: ${copyFailure.message}`] : [];
}

function describeSkew({ name }: SiteEntry, { clockSkewMs = 0 }: Contact): string[] {
  if (Math.abs(clockSkewMs) <= maxSkewMs) return [];
  const skew = `${Math.round(Math.abs(clockSkewMs) / 1000)} s ${clockSkewMs > 0 ? 'ahead of' : 'behind'}`;
  return [`The clock of site ${name} is ${skew} the clock of this site. Synchronize both with NTP`];
}

function sentence(text: string): string {
  return text.endsWith('.') ? text : `${text}.`;
}
