/** Lists concurrent writes to multi-primary buckets, with the commands that resolve them. */

import { counted } from '../../../base/text/counted.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { type ConflictCommands, conflictAdvice, conflictCommands } from '../../../clients/terminal/describe-links.ts';
import { type Column, printBytes, printLine, printTable } from '../../../clients/terminal/print.ts';
import type { Conflict, ConflictingVersion } from '../../../contracts/admin/conflict-service.ts';
import { storeFlags } from '../../common/connect-admin.ts';
import { parseS3Location, printS3Location } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

export const conflicts = defineCommand({
  name: 'conflicts',
  text: 'list the objects that several sites wrote at the same time, and how to restore the version that lost',
  arguments: [
    { name: 'prefix', text: 's3://BUCKET or s3://BUCKET/PREFIX; by default all multi-primary buckets', optional: true },
  ],
  options: ['dir', 'json'],
  run: async ({ args: [where], options, origins }, { connect, output }) => {
    const location = where === undefined ? undefined : parseS3Location(where);
    const query = location === undefined ? {} : { bucket: location.bucket, prefix: location.key };
    const flags = storeFlags({ options, origins });
    let count = 0;
    for await (const conflict of connect(options.dir).listConflicts(query)) {
      const commands = conflictCommands(conflict, flags);
      output.value({ ...conflict, ...commands }, () => describe(conflict, commands));
      count += 1;
    }
    if (!output.lines)
      output.note(count === 0 ? 'There are no conflicts.' : `${counted(count, 'conflict')}. ${conflictAdvice}`);
    return exitCodes.ok;
  },
});

const columns: readonly Column<ConflictingVersion & { readonly role: string }>[] = [
  { head: '', cell: ({ role }) => `  ${role}` },
  { head: 'SITE', cell: ({ site }) => site },
  { head: 'WRITTEN', cell: ({ modifiedAtMs }) => new Date(modifiedAtMs).toISOString() },
  { head: 'SIZE', cell: ({ bytes, isDeleteMarker }) => (isDeleteMarker ? 'deleted' : printBytes(bytes)), right: true },
  { head: 'VERSION', cell: ({ versionId }) => versionId },
];

function describe(conflict: Conflict, { restore, dismiss }: ConflictCommands): string {
  const { winner, other } = conflict;
  const rows = [
    { ...winner, role: winner.isCurrent ? 'winner' : 'winner (since overwritten)' },
    { ...other, role: 'other' },
  ];
  return [
    `${printLine(printS3Location(conflict))}\n`,
    printTable(columns, rows),
    `  Restore the other: ${printLine(restore)}\n`,
    `  Or delete it:      ${printLine(dismiss)}\n\n`,
  ].join('');
}
