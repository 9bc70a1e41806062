/** The limits and the usage of teams, as the commands for keys, roles and the status take and show them. */

import type { TeamLimits } from '../../../base/teams/team.ts';
import { describeLimits } from '../../../clients/terminal/describe-limits.ts';
import { type Column, printBytes, printCount, printTable } from '../../../clients/terminal/print.ts';
import type { LimitChange, TeamUsage } from '../../../contracts/admin/teams.ts';
import type { Values } from '../options/table.ts';

export const limitOptions = ['maxRequests', 'maxRead', 'maxWrite'] as const;

/** Returns only the fields that were given. */
export function limitChangeOf({ maxRequests, maxRead, maxWrite }: Values<(typeof limitOptions)[number]>): LimitChange {
  return {
    ...(maxRequests !== undefined && { maxRequests }),
    ...(maxRead !== undefined && { maxReadBytes: maxRead }),
    ...(maxWrite !== undefined && { maxWriteBytes: maxWrite }),
  };
}

export const limitsColumn: Column<{ readonly limits?: TeamLimits | undefined }> = {
  head: 'LIMITS',
  cell: ({ limits }) => describeLimits(limits),
};

const usageColumns: readonly Column<TeamUsage>[] = [
  { head: 'TEAM', cell: ({ team }) => team },
  { head: 'REQUESTS', cell: ({ requests }) => printCount(requests), right: true },
  { head: 'READ', cell: ({ sentBytes }) => printBytes(sentBytes), right: true },
  { head: 'WRITTEN', cell: ({ receivedBytes }) => printBytes(receivedBytes), right: true },
  { head: 'TIME', cell: ({ threadMs }) => `${(threadMs / 1000).toFixed(1)} s`, right: true },
  { head: 'DELAYED', cell: ({ delayed }) => printCount(delayed), right: true },
  { head: 'REFUSED', cell: ({ refused }) => printCount(refused), right: true },
];

/** Without details, the table is left out while only the root key and strangers use the store, and nobody waits. */
export function describeTeams(teams: readonly TeamUsage[], showsDetails: boolean): string[] {
  const isShown = ({ team, delayed, refused }: TeamUsage) =>
    showsDetails || !['root', 'anonymous'].includes(team) || delayed + refused > 0;
  return teams.some(isShown) ? printTable(usageColumns, teams).trimEnd().split('\n') : [];
}
