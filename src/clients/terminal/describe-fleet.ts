/** The members of a fleet in `status` and `edge ls` at the site. */
import { counted } from '../../base/text/counted.ts';
import type { EdgeStatus } from '../../contracts/admin/edge-service.ts';
import { type JudgedMember, judgeMembers, skippedBy } from '../../contracts/admin/member-conditions.ts';
import { type Column, printBytes, printTable } from './print.ts';

const maxRows = 8;

const size = (head: string, read: (member: JudgedMember) => number | undefined): Column<JudgedMember> => ({
  head,
  cell: (member) => printBytes(read(member) ?? 0),
  right: true,
});

const columns: readonly Column<JudgedMember>[] = [
  { head: 'MEMBER', cell: ({ name }) => name },
  { head: 'ADDRESS', cell: ({ address }) => address },
  { head: 'STATE', cell: ({ condition }) => condition },
  size('USED', ({ usedBytes }) => usedBytes),
  size('PINNED', ({ pinnedBytes }) => pinnedBytes),
  size('FROM SITE', ({ bytesFrom }) => bytesFrom?.site),
  size('FROM MEMBERS', ({ bytesFrom }) => bytesFrom?.members),
  size('FROM DISK', ({ bytesFrom }) => bytesFrom?.disk),
  { head: 'SKIPS', cell: (member) => skippedBy(member).join(', ') },
];

/** Returns sentences with the number of members, and where their bytes came from. */
export function summarizeFleet({ members = [], bytesFrom }: EdgeStatus): string {
  const connected = members.filter(({ state }) => state === 'connected').length;
  const { site = 0, members: others = 0, disk = 0 } = bytesFrom ?? {};
  return (
    `${connected} of ${counted(members.length, 'member')} connected. They read ${printBytes(site)} from the site, ` +
    `${printBytes(others)} from each other and ${printBytes(disk)} from their own disks.`
  );
}

/** Returns a paragraph for each edge that is a fleet. The table of a large fleet counts as a detail. */
export function describeFleets(edges: readonly EdgeStatus[], { showsDetails } = { showsDetails: true }): string {
  const describe = (edge: EdgeStatus) => {
    const { name, members } = edge;
    if (members === undefined) return '';
    const table = members.length > maxRows && !showsDetails ? '' : printTable(columns, judgeMembers(members));
    return `\nFleet ${name}: ${summarizeFleet(edge)}\n${table}`;
  };
  return edges.map(describe).join('');
}
