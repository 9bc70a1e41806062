/** Says what is wrong with the replication between sites. One cause is one problem, however many buckets it affects. */
import type { GroupStatus } from '../admin/group-service.ts';
import {
  type BucketLink,
  type BucketReplicationStatus,
  lagMsOf,
  linksOf,
  nameBuckets,
} from '../admin/replication-status.ts';
import { counted } from '../base/counted.ts';

/** A replica that is further behind is a problem. The alert CopysetReplicationLag has the same limit. */
const maxLagMs = 15 * 60_000;
/** Each stopped link has its own remedy. Only this many are listed, so that the status stays readable. */
const maxListed = 5;

export type LinkHealth = {
  readonly problems: readonly string[];
  /** The worst problem, as the end of the status summary. */
  readonly degradation: string | undefined;
};

/** A site that the group cannot reach is among the group's problems already, so its links add none. */
export function judgeLinks(
  replication: readonly BucketReplicationStatus[],
  { group, nowMs }: { readonly group: Pick<GroupStatus, 'self' | 'sites'> | undefined; readonly nowMs: number },
): LinkHealth {
  const peerOf = ({ from, to }: BucketLink) => (to === group?.self ? from : to);
  const isCutOff = (site: string) => group?.sites.find(({ name }) => name === site)?.state === 'unreachable';
  const isUnreachable = (link: BucketLink) => link.state === 'unreachable' || isCutOff(peerOf(link));
  const links = linksOf(replication);
  const stopped = links.filter(({ state }) => state === 'stopped');
  const unreachable = Map.groupBy(links.filter(isUnreachable), peerOf);
  const working = links.filter((link) => link.state !== 'stopped' && !isUnreachable(link));
  const behind = Map.groupBy(
    working.filter((link) => (lagMsOf(link, nowMs) ?? 0) > maxLagMs),
    ({ to }) => to,
  );
  const degradations = [
    ...(stopped.length === 0
      ? []
      : [`${counted(stopped.length, 'link between sites has', 'links between sites have')} stopped`]),
    ...unreachable.keys().map((site) => `site ${site} is unreachable`),
    ...behind.keys().map((site) => `site ${site} is far behind`),
  ];
  return {
    degradation: degradations[0],
    problems: [
      ...listSome(
        stopped.map(describeStopped),
        (more) => `${counted(more, 'more link has', 'more links have')} stopped.`,
      ),
      ...unreachable.entries().flatMap(([site, affected]) => (isCutOff(site) ? [] : [describeSilent(site, affected)])),
      ...behind.entries().map(([site, affected]) => describeBehind(site, affected)),
    ],
  };
}

/** Returns the first problems, and a line that counts the others. */
export function listSome(problems: readonly string[], describeMore: (count: number) => string): readonly string[] {
  const more = problems.length - maxListed;
  if (more <= 0) return problems;
  return [...problems.slice(0, maxListed), `${describeMore(more)} \`copyset status --details\` lists them.`];
}

function describeStopped({ bucket, from, to, problem = '' }: BucketLink): string {
  return `The replication of s3://${bucket} from site ${from} to ${to} has stopped. ${problem}`.trimEnd();
}

function describeSilent(site: string, links: readonly BucketLink[]): string {
  return (
    `There is no contact with site ${site} about ${nameBuckets(links)}. ` +
    'If that lasts, run `copyset status` there, and check that it can reach the addresses of this site.'
  );
}

function describeBehind(site: string, links: readonly BucketLink[]): string {
  return (
    `Site ${site} is more than ${maxLagMs / 60_000} minutes behind with ${nameBuckets(links)}. ` +
    'If it does not catch up, check the network and the bandwidth limit, which `copyset site ls` shows.'
  );
}
