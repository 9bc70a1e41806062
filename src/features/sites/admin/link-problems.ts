/** Says what is wrong with the replication between sites. One cause is one problem, however many buckets it affects. */

import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import type { GroupStatus } from '../../../contracts/admin/group-service.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import {
  type BucketLink,
  type BucketReplicationStatus,
  bucketsOf,
  lagMsOf,
  linksOf,
  nameBuckets,
} from '../../../contracts/admin/replication-status.ts';
import { noOutages, type Outages } from './outage-problems.ts';

/** A replica that is further behind is a problem. */
const maxLagMs = 15 * 60_000;
/** Each stopped link has its own remedy. Only this many are listed, so that the status stays readable. */
const maxListed = 5;

export type LinkHealth = {
  readonly issues: readonly Issue[];
  /** The worst problem, as the end of the status summary. */
  readonly degradation: string | undefined;
};

type LinkFacts = {
  readonly group: Pick<GroupStatus, 'self' | 'sites'> | undefined;
  readonly outages?: Outages;
  readonly nowMs: number;
};

/** A site that the group cannot reach has an issue already, so its links add none. */
export function judgeLinks(
  replication: readonly BucketReplicationStatus[],
  { group, outages = noOutages, nowMs }: LinkFacts,
): LinkHealth {
  const peerOf = ({ from, to }: BucketLink) => (to === group?.self ? from : to);
  const isCutOff = (site: string) =>
    outages.down.includes(site) || group?.sites.find(({ name }) => name === site)?.state === 'unreachable';
  const isUnreachable = (link: BucketLink) => link.state === 'unreachable' || isCutOff(peerOf(link));
  const links = linksOf(replication);
  const stopped = links.filter(({ state }) => state === 'stopped');
  const unreachable = Map.groupBy(links.filter(isUnreachable), peerOf);
  const working = links.filter((link) => link.state !== 'stopped' && !isUnreachable(link));
  const standbys = new Map(replication.map(({ bucket, standby }) => [bucket, standby]));
  const behind = new Map<string, BucketLink[]>();
  const unconfirmed = new Map<string, BucketLink[]>();
  for (const link of working.filter((each) => (lagMsOf(each, nowMs) ?? 0) > maxLagMs)) {
    // No watermark passes that of a ready standby, even if its own link has delivered everything.
    const standby = standbys.get(link.bucket);
    if (link.state === 'in-sync' && standby?.state === 'ready' && standby.site !== link.to)
      unconfirmed.getOrInsertComputed(standby.site, () => []).push(link);
    else behind.getOrInsertComputed(link.to, () => []).push(link);
  }
  const withoutCold = Map.groupBy(
    working.filter(({ hasColdFailure }) => hasColdFailure),
    ({ to }) => to,
  );
  const degradations = [
    ...(stopped.length === 0
      ? []
      : [`${counted(stopped.length, 'link between sites has', 'links between sites have')} stopped`]),
    ...unreachable.keys().map((site) => `site ${site} is unreachable`),
    ...behind.keys().map((site) => `site ${site} is far behind`),
    ...unconfirmed.keys().map((site) => `the standby ${site} confirms nothing`),
    ...withoutCold.keys().map((site) => `the cold volumes of site ${site} have failed`),
  ];
  return {
    degradation: degradations[0],
    issues: [
      ...listSome(
        stopped
          .filter(({ to, bucket }) => !outages.awaitsFailback(to, bucket) && !outages.withoutHome.includes(bucket))
          .map(describeStopped),
        (more) => `${counted(more, 'more link has', 'more links have')} stopped.`,
      ),
      ...unreachable.entries().flatMap(([site, affected]) => (isCutOff(site) ? [] : [describeSilent(site, affected)])),
      ...behind.entries().map(([site, affected]) => describeBehind(site, affected)),
      ...unconfirmed
        .entries()
        .flatMap(([site, affected]) => (isCutOff(site) ? [] : [describeUnconfirmed(site, affected)])),
      ...withoutCold.entries().map(([site, affected]) => describeColdFailure(site, affected)),
    ],
  };
}

/** Returns the first issues, and for each code of the others one issue that counts them. */
export function listSome(issues: readonly Issue[], describeMore: (count: number) => string): readonly Issue[] {
  const others = [...Map.groupBy(issues.slice(maxListed), ({ code }) => code)].map(([code, same]) => {
    const buckets = [...new Set(same.flatMap(({ about }) => about.buckets ?? []))];
    return issue(
      code,
      { buckets },
      (_, show) => `${describeMore(same.length)} ${show('copyset status --details')} lists them.`,
    );
  });
  return [...issues.slice(0, maxListed), ...others];
}

function describeStopped({ bucket, from, to, problem = '', remedy }: BucketLink): Issue {
  const message = `The replication of s3://${bucket} from site ${from} to ${to} has stopped. ${problem}`.trimEnd();
  const line = remedy === 'failover' ? sh`copyset failover ${bucket} --force` : sh`copyset bucket rejoin ${bucket}`;
  const commands = remedy === undefined ? [] : [{ line, site: to }];
  return { ...issue('replication.stopped', { site: to, buckets: [bucket] }, message), commands };
}

function describeSilent(site: string, links: readonly BucketLink[]): Issue {
  return issue(
    'site.unreachable',
    { site, buckets: bucketsOf(links) },
    (_, show) =>
      `There is no contact with site ${site} about ${nameBuckets(links)}. ` +
      `If that lasts, run ${show('copyset status', { site })} there, and check that it can reach the addresses of ` +
      'this site.',
  );
}

function describeBehind(site: string, links: readonly BucketLink[]): Issue {
  return issue(
    'replication.behind',
    { site, buckets: bucketsOf(links) },
    (_, show) =>
      `Site ${site} is more than ${maxLagMs / 60_000} minutes behind with ${nameBuckets(links)}. ` +
      `If it does not catch up, check the network and the bandwidth limit, which ${show('copyset site ls')} shows.`,
  );
}

function describeColdFailure(site: string, links: readonly BucketLink[]): Issue {
  return issue(
    'replication.cold_failed',
    { site, buckets: bucketsOf(links) },
    (_, show) =>
      `Too few cold volumes work in site ${site}, so it may be unable to read the cold objects of ` +
      `${nameBuckets(links)}. Replication goes on. Check the status there ${orRun(show('copyset status', { site }))}.`,
  );
}

function describeUnconfirmed(site: string, links: readonly BucketLink[]): Issue {
  return issue(
    'replication.behind',
    { site, buckets: bucketsOf(links) },
    (_, show) =>
      `Site ${site}, the standby of ${nameBuckets(links)}, has confirmed nothing to the home for more than ` +
      `${maxLagMs / 60_000} minutes. It may have taken over, so the watermarks of the other replicas stand still. ` +
      `Run ${show('copyset status', { site })} there.`,
  );
}
