/** `copyset hub owners` shows and changes which owners of a hub are local. It calls the admin API. */

import type { HubOwners, OwnerEntry } from '../../clients/hub/format/owners.ts';
import { defineCommand, exitCodes } from '../../clients/terminal/command.ts';
import { type Column, printLine, printTable } from '../../clients/terminal/print.ts';
import { parseBucket } from '../s3-location.ts';

const columns: readonly Column<OwnerEntry>[] = [
  { head: 'OWNER', cell: ({ name }) => name },
  { head: 'KIND', cell: ({ state }) => state },
  { head: 'ADDED BY', cell: ({ by = 'declaration' }) => printLine(by) },
];

function printOwners({ entries, isRestricted }: HubOwners): string {
  const sorted = entries.toSorted((left, right) => (left.name < right.name ? -1 : 1));
  const rule = isRestricted
    ? 'Users can create repositories only for local owners.'
    : 'Another owner becomes local with its first repository, if nothing of it is mirrored.';
  return `${entries.length === 0 ? 'No owner is local yet.\n' : printTable(columns, sorted)}${rule}\n`;
}

export const ownersCommand = defineCommand({
  name: 'hub owners',
  text: 'show or change which owners are local; a mirror never asks its upstream for their names',
  arguments: [],
  options: [
    'localOwners',
    'upstreamOwners',
    'forgottenOwners',
    'newOwners',
    'force',
    'repositoryBucket',
    'dir',
    'json',
  ],
  run: async ({ options }, { connect, output }) => {
    const { localOwners: local, upstreamOwners: upstream, forgottenOwners: forget, newOwners, force } = options;
    const [admin, bucket] = [connect(options.dir), parseBucket(options.repositoryBucket)];
    const isRestricted = newOwners && newOwners === 'refuse';
    const owners =
      (local ?? upstream ?? forget ?? newOwners) === undefined
        ? await admin.listHubOwners({ bucket })
        : await admin.setHubOwners({ bucket, local, upstream, forget, isRestricted, force });
    output.value(owners, () => printOwners(owners));
    if (local !== undefined)
      output.note(
        'Mirrored repositories of a local owner keep their files, but get no others. ' +
          `See \`copyset hub ls OWNER/ --bucket ${bucket}\`.`,
      );
    return exitCodes.ok;
  },
});
