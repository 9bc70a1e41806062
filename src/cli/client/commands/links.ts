/** The lines of `status` about the replication between sites. */

import { counted } from '../../../base/text/counted.ts';
import { describeSaved, describeState, printTime } from '../../../clients/terminal/describe-links.ts';
import { printLine } from '../../../clients/terminal/print.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import type { GroupStatus } from '../../../contracts/admin/group-service.ts';
import {
  type BucketLink,
  type BucketReplicationStatus,
  caveatsOf,
  type LinkStatus,
  linksOf,
  nameBuckets,
} from '../../../contracts/admin/replication-status.ts';

/** If more buckets go from one site to another, they share one line. */
const maxBucketsPerPair = 4;

/** Lists the sites of the group in one line, such as `Sites: a (this site), b, c (unreachable)`. */
export function describeSites({ sites }: GroupStatus): string {
  const names = sites.map(({ name, state }) => (state === 'connected' ? name : `${name} (${state.replace('-', ' ')})`));
  return `Sites: ${names.join(', ')}`;
}

/** Returns the lines about the protected pair to which this site belongs, or an empty list. */
export function describePair({ group, optedOut = [] }: StoreStatus): string[] {
  const partner = group?.sites.find(({ name }) => name === group.self)?.standby;
  if (partner === undefined) return [];
  const exceptions = optedOut.length === 0 ? '' : `, except for ${nameBuckets(optedOut.map((bucket) => ({ bucket })))}`;
  const active = group?.activeSite === undefined ? [] : [`The active site is ${group.activeSite}`];
  return [`Sites ${group?.self} and ${partner} protect each other${exceptions}`, ...active];
}

const standbyTexts = { behind: 'NOT READY', arming: 'NOT READY yet', ready: 'ready' } as const;
const holdTexts = {
  moving: 'writes wait while the home moves',
  'taking-over': 'writes wait while this site takes over',
  restored: 'WRITES ARE REFUSED because this site was restored',
} as const;

/** Describes the settings of a bucket, such as `primary-replica, home a, epoch 1, standby b (ready)`. */
export function describeRoles(status: BucketReplicationStatus): string {
  const { home, epoch, sites, writers, standby, readsLatest, failsOverAutomatically, hold } = status;
  const others = sites.filter((site) => writers?.includes(site) === false);
  return [
    writers === undefined ? 'primary-replica' : `multi-primary (${writers.join(', ')})`,
    `home ${home}, epoch ${epoch}`,
    others.length > 0 && `no writes yet in ${others.join(' and ')}`,
    standby !== undefined && `standby ${standby.site} (${standbyTexts[standby.state]})`,
    failsOverAutomatically && 'automatic failover',
    status.keepsLostStandby === true && 'waits for a lost standby',
    readsLatest && 'reads latest',
    hold !== undefined && holdTexts[hold],
  ]
    .filter((part) => part !== false)
    .join(', ');
}

/** Without `showsDetails`, buckets with the same settings share a line. */
export function describeBuckets(replication: readonly BucketReplicationStatus[], showsDetails: boolean): string[] {
  if (!showsDetails)
    return [...Map.groupBy(replication, describeRoles)].map(([roles, buckets]) => `${nameBuckets(buckets)}: ${roles}`);
  return replication.flatMap((status) => [
    `s3://${status.bucket}: ${describeRoles(status)}`,
    ...(status.problem === undefined ? [] : [`  ${printLine(status.problem)}`]),
  ]);
}

/**
 * Returns one line for each link. Without `showsDetails`, many links between the same two sites share a line, and the
 * links over which this site receives the writes of a multi-primary bucket appear only if they do not work.
 */
export function describeLinks(
  replication: readonly BucketReplicationStatus[],
  {
    showsDetails,
    nowMs,
    self,
  }: { readonly showsDetails: boolean; readonly nowMs: number; readonly self?: string | undefined },
): string[] {
  const shown = replication.map((status) => {
    if (showsDetails || self === undefined || status.writers?.includes(self) !== true) return status;
    const isQuiet = ({ to, state }: LinkStatus) => to === self && (state === 'in-sync' || state === 'catching-up');
    return { ...status, links: status.links.filter((link) => !isQuiet(link)) };
  });
  const pairs = Map.groupBy(linksOf(shown), ({ from, to }) => `${from} → ${to}`);
  return [...pairs].flatMap(([pair, links]) => {
    if (!showsDetails && links.length > maxBucketsPerPair)
      return `${counted(links.length, 'bucket')}, ${pair}: ${describeTogether(links, nowMs)}`;
    return links.flatMap((link) => [
      `s3://${link.bucket}, ${pair}: ${describeTogether([link], nowMs)}`,
      ...(showsDetails && link.problem !== undefined ? [`  ${printLine(link.problem)}`] : []),
    ]);
  });
}

/** Describes links to one site. The oldest of their watermarks holds for all of them. */
function describeTogether(links: readonly BucketLink[], nowMs: number): string {
  const site = links[0]?.to;
  const watermarks = links.flatMap(({ watermarkMs }) => watermarkMs ?? []);
  const durable =
    watermarks.length < links.length
      ? `no complete copy is confirmed in site ${site}`
      : `everything written before ${printTime(Math.min(...watermarks), nowMs)} is durable in site ${site}`;
  return [[describeState(links), ...caveatsOf(links)].join(', '), durable, ...describeSaved(links)].join('; ');
}
