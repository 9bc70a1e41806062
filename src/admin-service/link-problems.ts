/** Says what is wrong with the replication between sites. One cause is one problem, however many buckets it affects. */
import { type BucketLink, type BucketReplicationStatus, lagMsOf, linksOf } from '../admin/replication-status.ts';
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

/** `self` is the name of this site. */
export function judgeLinks(
  replication: readonly BucketReplicationStatus[],
  { self, nowMs }: { readonly self: string | undefined; readonly nowMs: number },
): LinkHealth {
  const links = linksOf(replication);
  const stopped = links.filter(({ state }) => state === 'stopped');
  const unreachable = Map.groupBy(
    links.filter(({ state }) => state === 'unreachable'),
    ({ from, to }) => (to === self ? from : to),
  );
  const working = links.filter(({ state }) => state !== 'stopped' && state !== 'unreachable');
  const behind = Map.groupBy(
    working.filter((link) => (lagMsOf(link, nowMs) ?? 0) > maxLagMs),
    ({ to }) => to,
  );
  const explained = [...stopped, ...working.filter(({ problem }) => problem !== undefined)];
  const more = explained.length - maxListed;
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
      ...explained.slice(0, maxListed).map(describeProblem),
      ...(more > 0 ? [`${counted(more, 'more link has', 'more links have')} problems. ${detailsAdvice}`] : []),
      ...unreachable.entries().map(([site, affected]) => describeUnreachable(site, affected)),
      ...behind.entries().map(([site, affected]) => describeBehind(site, affected)),
    ],
  };
}

const detailsAdvice = '`copyset status --details` lists them.';

function describeProblem({ bucket, from, to, state, problem = '' }: BucketLink): string {
  const what = state === 'stopped' ? 'has stopped' : 'has a problem';
  return `The replication of s3://${bucket} from site ${from} to ${to} ${what}. ${problem}`.trimEnd();
}

function describeUnreachable(site: string, links: readonly BucketLink[]): string {
  const reason = links.find(({ problem }) => problem !== undefined)?.problem;
  return [
    `Site ${site} is unreachable, which holds up ${nameBuckets(links)}.`,
    ...(reason === undefined ? [] : [reason]),
    'Replication continues by itself when the site is back.',
    `If it is gone for good, run \`copyset site remove ${site}\`.`,
  ].join(' ');
}

function describeBehind(site: string, links: readonly BucketLink[]): string {
  return (
    `Site ${site} is more than ${maxLagMs / 60_000} minutes behind with ${nameBuckets(links)}. ` +
    'If it does not catch up, check the network and the bandwidth limit, which `copyset site ls` shows.'
  );
}

function nameBuckets(links: readonly BucketLink[]): string {
  return links.length <= 3 ? links.map(({ bucket }) => `s3://${bucket}`).join(', ') : counted(links.length, 'bucket');
}
