/** The lines of `status` about the replication between sites. */
import type { GroupStatus } from '../../admin/group-service.ts';
import { type BucketLink, type BucketReplicationStatus, linksOf } from '../../admin/replication-status.ts';
import { counted } from '../../base/counted.ts';
import { printBytes, printLine } from '../../command/print.ts';

/** If more buckets go from one site to another, they share one line. */
const maxBucketsPerPair = 4;

/** These states are in the order from the worst to the best. */
const stateTexts = {
  stopped: 'stopped',
  unreachable: 'unreachable',
  scanning: 'scanning',
  'catching-up': 'catching up',
  'in-sync': 'in sync',
} as const satisfies Record<BucketLink['state'], string>;

/** Lists the sites of the group in one line, such as `Sites: a (this site), b, c (unreachable)`. */
export function describeSites({ sites }: GroupStatus): string {
  const names = sites.map(({ name, state }) => (state === 'connected' ? name : `${name} (${state.replace('-', ' ')})`));
  return `Sites: ${names.join(', ')}`;
}

/** Returns one line for each link. Without `showsDetails`, many links between the same two sites share a line. */
export function describeLinks(
  replication: readonly BucketReplicationStatus[],
  { showsDetails, nowMs }: { readonly showsDetails: boolean; readonly nowMs: number },
): string[] {
  const pairs = Map.groupBy(linksOf(replication), ({ from, to }) => `${from} → ${to}`);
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
  const states = Object.entries(stateTexts).flatMap(([state, text]) => {
    const { length } = links.filter((link) => link.state === state);
    if (length === 0) return [];
    return length === links.length ? text : `${length} ${text}`;
  });
  const changes = links.reduce((sum, { pendingChanges }) => sum + pendingChanges, 0);
  const bytes = links.reduce((sum, { pendingBytes }) => sum + pendingBytes, 0);
  const pending = changes === 0 ? [] : [`${counted(changes, 'change')} pending (${printBytes(bytes)})`];
  const site = links[0]?.to;
  const watermarks = links.flatMap(({ watermarkMs }) => watermarkMs ?? []);
  const durable =
    watermarks.length < links.length
      ? `no complete copy is confirmed in site ${site}`
      : `everything written before ${printTime(Math.min(...watermarks), nowMs)} is durable in site ${site}`;
  return `${[...states, ...pending].join(', ')}; ${durable}`;
}

/** Prints the local time with its zone, and the date unless it is today. Milliseconds are cut off, never rounded up. */
function printTime(ms: number, nowMs: number): string {
  // The Swedish format of dates is that of ISO 8601.
  const [date, today] = [ms, nowMs].map((each) => new Date(each).toLocaleDateString('sv-SE'));
  const time = new Date(ms).toLocaleTimeString('en-US', { hourCycle: 'h23', timeZoneName: 'short' });
  return date === today ? time : `${date} ${time}`;
}
