/** Recognizes the directory of an edge, and prints its status. */
import type { CommandContext } from '../../clients/terminal/command.ts';
import { describeFront } from '../../clients/terminal/describe-front.ts';
import { describeSaved } from '../../clients/terminal/describe-links.ts';
import { type Column, printBytes, printDuration, printTable } from '../../clients/terminal/print.ts';
import { isEdgeDirectory } from '../../contracts/admin/edge-directory.ts';
import type { StatusAtEdge } from '../../contracts/admin/edge-service.ts';

/** Whether the command is meant for the edge in this directory. */
export function isAtEdge(dir: string, { adminUrls }: CommandContext): boolean {
  return adminUrls.length === 0 && isEdgeDirectory(dir);
}

export function printAtEdge(status: StatusAtEdge & { readonly warnings?: readonly string[] }): string {
  const {
    summary,
    version,
    endpoint,
    upstream,
    usedBytes,
    budgetBytes,
    buckets,
    pins,
    problems,
    warnings = [],
  } = status;
  const bucketColumns: readonly Column<(typeof buckets)[number]>[] = [
    { head: 'BUCKET', cell: ({ name }) => name },
    { head: 'VIEW', cell: ({ viewAgeMs: ms }) => (ms === undefined ? 'not listed yet' : `${printDuration(ms)} old`) },
  ];
  const pinColumns: readonly Column<(typeof pins)[number]>[] = [
    { head: 'PIN', cell: ({ bucket, prefix }) => `s3://${bucket}/${prefix}` },
    { head: 'CACHED', cell: ({ bytes, missingBytes }) => printBytes(bytes - missingBytes), right: true },
    { head: 'OF', cell: ({ bytes }) => printBytes(bytes), right: true },
  ];
  return [
    `${summary}\nCopyset ${version} is serving at ${endpoint}; the upstream is ${upstream.join(', ')}\n`,
    describeFront(status.front),
    `Cache: ${printBytes(usedBytes)} of ${printBytes(budgetBytes)} used\n`,
    ...describeSaved([status]).map((saved) => `Link: ${saved}\n`),
    printFleetAtMember(status),
    buckets.length === 0 ? '' : `\n${printTable(bucketColumns, buckets)}`,
    pins.length === 0 ? '' : `\n${printTable(pinColumns, pins)}`,
    problems.length === 0 ? '' : `\nProblems:\n${problems.map((problem) => `  ${problem}\n`).join('')}`,
    warnings.length === 0 ? '' : `\nWarnings:\n${warnings.map((warning) => `  ${warning}\n`).join('')}`,
  ].join('');
}

/** A fleet can have hundreds of members, so only those with a fault get a line. */
function printFleetAtMember({ fleet, bytesFrom }: StatusAtEdge): string {
  if (fleet === undefined) return '';
  const { member, members } = fleet;
  const place = members.some(({ name }) => name === member)
    ? `is member ${member} in a fleet of ${members.length}`
    : `is not listed by its upstream yet, so no other member calls ${member}`;
  const [site, others, disk] = [bytesFrom.site, bytesFrom.members, bytesFrom.disk].map((bytes) => printBytes(bytes));
  const faulty = members.filter(({ state }) => state !== 'up');
  return [
    `Read: ${site} from the site, ${others} from other members, ${disk} from the disk\n`,
    `Fleet: this machine ${place}\n`,
    ...faulty.map(({ name, address, state }) => `  ${name} at ${address}: ${state}\n`),
  ].join('');
}
