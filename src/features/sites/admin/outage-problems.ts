/**
 * Says what to do about a site that is down or has returned. One outage breaks many things at once: links, homes and
 * standbys. The operator gets one issue for all of them, with one next step.
 */

import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { orForce, orRun } from '../../../contracts/admin/advice.ts';
import type { GroupStatus } from '../../../contracts/admin/group-service.ts';
import type { IssueCode } from '../../../contracts/admin/issue-codes.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import { type BucketReplicationStatus, bucketsOf, nameBuckets } from '../../../contracts/admin/replication-status.ts';
import type { Attachment } from '../group/attachments/attachments.ts';

type Buckets = readonly BucketReplicationStatus[];

export type OutageFacts = {
  readonly group: GroupStatus;
  readonly replication: Buckets;
  readonly attachments: readonly Attachment[];
};

export type Outages = {
  readonly issues: readonly Issue[];
  /** The sites that are down. Other problems with them need no issue of their own. */
  readonly down: readonly string[];
  /** Whether `copyset failback` in the site will mend its replica of the bucket. */
  awaitsFailback(site: string, bucket: string): boolean;
  /** The buckets whose home answers, but has lost them. A failover mends their links. */
  readonly withoutHome: readonly string[];
};

export const noOutages: Outages = { issues: [], down: [], awaitsFailback: () => false, withoutHome: [] };

export function judgeOutages(facts: OutageFacts): Outages {
  const { group, replication } = facts;
  if (group.isRemoved) return noOutages;
  const members = group.sites.map(({ name }) => name);
  const removed = replication.flatMap(neededSites).filter((site) => !members.includes(site));
  const silent = group.sites.filter(({ state, isRefusing }) => state === 'unreachable' && isRefusing !== true);
  const down = [...new Set([...silent.map(({ name }) => name), ...removed])];
  const present = group.sites.filter(({ state }) => state === 'this-site' || state === 'connected');
  const withoutHome = replication.filter(({ home, links }) =>
    links.some(({ from, to, remedy }) => from === home && to === group.self && remedy === 'failover'),
  );
  const byLostHome = Map.groupBy(withoutHome, ({ home }) => home);
  // A site that has lost buckets needs a failover first. Until then, `failback` is refused.
  const needsFailover = (site: string) =>
    byLostHome.has(site) || replication.some(({ home, hold }) => home === site && hold === 'restored');
  return {
    issues: [
      ...down.map((site) => describeOutage(site, facts)),
      ...byLostHome.entries().map(([site, buckets]) => describeLostHome(site, buckets)),
      ...present.flatMap(({ name }) => (needsFailover(name) ? [] : describeReturn(name, facts))),
    ],
    down,
    withoutHome: bucketsOf(withoutHome),
    awaitsFailback: (site, bucket) =>
      present.some(({ name }) => name === site) &&
      replication.some((status) => status.bucket === bucket && status.formerHome === site && hasDiverged(status, site)),
  };
}

function neededSites({ home, standby }: BucketReplicationStatus): string[] {
  return standby === undefined || standby.state === 'behind' ? [home] : [home, standby.site];
}

function hasDiverged({ links }: BucketReplicationStatus, site: string): boolean {
  return links.some(({ to, remedy }) => to === site && remedy === 'rejoin');
}

function describeOutage(site: string, facts: OutageFacts): Issue {
  const { group, replication } = facts;
  const member = group.sites.find(({ name }) => name === site);
  const isWriter = ({ writers }: BucketReplicationStatus) => member !== undefined && writers?.includes(site) === true;
  const homed = replication.filter((status) => status.home === site && !isWriter(status));
  const blocked = replication.filter((status) => status.home !== site && neededSites(status).includes(site));
  const undecided = replication.filter((status) => status.home === site && isWriter(status));
  const unreadable = replication.filter((status) => status.readsLatest && isWriter(status));
  const unprotected = replication.filter(({ standby }) => standby?.site === site && standby.state === 'behind');
  const isGroupHome = group.home === site;
  const hasMoved = takenFrom(site, facts).length > 0;
  const stranded = facts.attachments.filter((each) => each.site === site);
  const isHere = (bucket: string) => replication.some((status) => status.bucket === bucket);
  const canMoveSome = !hasMoved && stranded.some(({ buckets }) => buckets.every(isHere));
  const effects = [
    member?.failure ?? `Site ${site} is no longer in the group.`,
    homed.length > 0 && `Writes to ${nameBuckets(homed)} fail, because it is the home.`,
    blocked.length > 0 && `Writes to ${nameBuckets(blocked)} fail, because it is the standby.`,
    isGroupHome && "It is the group's home, so access keys can only be disabled or removed.",
    stranded.length > 0 && `It has ${nameAttachments(stranded)}.`,
    isGroupHome &&
      member?.standby !== undefined &&
      `Site ${member.standby} takes that role once it is the active site.`,
    canMoveSome &&
      member?.standby !== undefined &&
      `Site ${member.standby} takes those over once the arbiter, too, has heard nothing from it for a minute.`,
    undecided.length > 0 && `Conditional writes and locks in ${nameBuckets(undecided)} wait for it.`,
    unreadable.length > 0 && `Reads of ${nameBuckets(unreadable)} wait for it.`,
    unprotected.length > 0 &&
      `Until it is back, ${nameBuckets(unprotected)} ${unprotected.length === 1 ? 'is' : 'are'} unprotected: ` +
        'acknowledged writes can be lost with the home, and nothing fails over.',
  ].filter((sentence) => sentence !== false);
  const advise = (offer: Offer) => {
    if (homed.length + blocked.length > 0 || isGroupHome || canMoveSome) return adviseFailover(site, homed, offer);
    const meanwhile =
      undecided.length + unreadable.length === 0
        ? ''
        : `If those cannot wait, the plan of a failover from site ${site} names a command for each bucket. `;
    if (hasMoved) return `${meanwhile}When it is back, fail back there ${orRun(offer('copyset failback', { site }))}.`;
    const invite = offer(sh`copyset site invite ${site} --replace`, { site: group.home });
    return (
      `${meanwhile}Replication continues by itself when it is back. If its data is lost, let a new store take its ` +
      `place: invite it again${group.self === group.home ? '' : ` at site ${group.home}`} ${orRun(invite)}.`
    );
  };
  const codes: readonly (readonly [boolean, IssueCode])[] = [
    [homed.length > 0, 'replication.home_unreachable'],
    [blocked.length > 0, 'replication.standby_unreachable'],
    [unprotected.length > 0, 'replication.standby_not_ready'],
    [isGroupHome, 'site.home_unreachable'],
  ];
  const buckets = bucketsOf([...homed, ...blocked, ...undecided, ...unreadable, ...unprotected]);
  const code = codes.find(([applies]) => applies)?.[1] ?? 'site.unreachable';
  return issue(code, { site, buckets }, (offer) => `${effects.join(' ')} ${advise(offer)}`);
}

function describeLostHome(site: string, buckets: Buckets): Issue {
  return issue(
    'replication.stopped',
    { site, buckets: bucketsOf(buckets) },
    (offer) =>
      `Site ${site} is the home of ${nameBuckets(buckets)}, but has lost data that this site has received. It was ` +
      'probably rebuilt, or restored from an old copy. To go on with the copies in the other sites, and give up the ' +
      `writes that only site ${site} had, take over from it ` +
      `${orRun(offer(sh`copyset failover --from ${site} --force`))}. If a bucket was deleted there on purpose, stop ` +
      `replicating it here instead ${orRun('`copyset bucket replicate --stop`')}.`,
  );
}

function adviseFailover(site: string, homed: Buckets, offer: Offer): string {
  const isAutomatic = ({ failsOverAutomatically, standby }: BucketReplicationStatus) =>
    failsOverAutomatically && standby?.state === 'ready';
  const automatic = homed.filter(isAutomatic);
  const wait = automatic.length === 0 ? '' : `The standby of ${nameBuckets(automatic)} should take over by itself. `;
  const command = offer(sh`copyset failover --from ${site} --force`);
  return (
    `${wait}If site ${site} is down and will not be back soon, keep clients away from it, and take over from it ` +
    `${orRun(command, 'without --force, it only shows the plan')}. That gives up the writes and the changes of ` +
    'access keys that have not left that site, and stops waiting for it as a standby.'
  );
}

/** Names what other sites have taken over from the site, and have not been told to keep. */
function takenFrom(site: string, { group, replication, attachments }: OutageFacts): string[] {
  const buckets = replication.filter(({ formerHome }) => formerHome === site);
  const moved = attachments.filter(({ formerSite }) => formerSite === site);
  const names = [
    buckets.length > 0 && nameBuckets(buckets),
    group.formerHome === site && "the group's home",
    moved.length > 0 && nameAttachments(moved),
  ];
  return names.filter((name) => name !== false);
}

function nameAttachments(attachments: readonly Attachment[]): string {
  const kinds = Map.groupBy(attachments, ({ kind }) => kind);
  return [...kinds].map(([kind, { length }]) => counted(length, kind)).join(' and ');
}

function describeReturn(site: string, facts: OutageFacts): Issue[] {
  const taken = takenFrom(site, facts);
  if (taken.length === 0) return [];
  const buckets = facts.replication.filter(({ formerHome }) => formerHome === site);
  const diverged = buckets.filter((status) => hasDiverged(status, site));
  const isSelf = site === facts.group.self;
  const state =
    diverged.length === 0
      ? ''
      : ` The replication of ${nameBuckets(diverged)} has stopped, because site ${site} has writes that the new home ` +
        'lacks. A failback sets them aside.';
  const text = (offer: Offer) =>
    `Other sites have taken over ${taken.join(', ')} from site ${site}. To bring that site back, fail back ` +
    `${isSelf ? 'here' : 'there'} ` +
    `${orRun(offer('copyset failback', { site }), 'with --stay, it moves nothing back')}.` +
    `${state} If the move would abort open uploads, the plan names them: let them finish, or force it ${orForce}.`;
  return [
    issue(
      diverged.length > 0 ? 'replication.stopped' : 'site.failed_over',
      { site, buckets: bucketsOf(buckets) },
      text,
    ),
  ];
}

/** Each dropped copy needs a decision of its own, so each has its command. */
export function describeDropped({ bucket, home }: { readonly bucket: string; readonly home: string }): Issue {
  return issue(
    'replication.dropped',
    { site: home, buckets: [bucket] },
    (offer) =>
      `s3://${bucket} is read-only here and gets no more changes, because it is no longer replicated to this site. ` +
      'Its home can add this site again. To make this copy an independent bucket, whose writes no other site ' +
      `sees, run ${offer(sh`copyset bucket replicate ${bucket} --stop`)}.`,
  );
}
