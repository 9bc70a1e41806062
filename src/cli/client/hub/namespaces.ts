/** `copyset hub namespaces` shows and changes which namespaces of a hub are local. It calls the admin API. */

import { cmd } from '../../../base/shell.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { type Column, printLine, printTable } from '../../../clients/terminal/print.ts';
import type { HubNamespaces, NamespaceEntry } from '../../../contracts/hub/namespaces.ts';
import { parseBucket } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

const columns: readonly Column<NamespaceEntry>[] = [
  { head: 'NAMESPACE', cell: ({ name }) => name },
  { head: 'KIND', cell: ({ state }) => state },
  { head: 'ADDED BY', cell: ({ by = 'declaration' }) => printLine(by) },
];

function printNamespaces({ entries, isRestricted }: HubNamespaces): string {
  const sorted = entries.toSorted((left, right) => (left.name < right.name ? -1 : 1));
  const rule = isRestricted
    ? 'Users can create repositories only in local namespaces.'
    : 'Another namespace becomes local with its first repository, if nothing of it is mirrored.';
  return `${entries.length === 0 ? 'No namespace is local yet.\n' : printTable(columns, sorted)}${rule}\n`;
}

export const namespacesCommand = defineCommand({
  name: 'hub namespaces',
  text: 'show or change which namespaces are local; a mirror never asks its upstream for their names',
  arguments: [],
  options: [
    'localNamespaces',
    'upstreamNamespaces',
    'forgottenNamespaces',
    'newNamespaces',
    'force',
    'repositoryBucket',
    'dir',
    'json',
  ],
  run: async ({ options }, { connect, output }) => {
    const {
      localNamespaces: local,
      upstreamNamespaces: upstream,
      forgottenNamespaces: forget,
      newNamespaces,
      force,
    } = options;
    const [admin, bucket] = [connect(options.dir), parseBucket(options.repositoryBucket)];
    const isRestricted = newNamespaces && newNamespaces === 'refuse';
    const namespaces =
      (local ?? upstream ?? forget ?? newNamespaces) === undefined
        ? await admin.listHubNamespaces({ bucket })
        : await admin.setHubNamespaces({ bucket, local, upstream, forget, isRestricted, force });
    output.value(namespaces, () => printNamespaces(namespaces));
    if (local !== undefined)
      output.note(
        'Mirrored repositories of a local namespace keep their files, but get no others. ' +
          `See ${cmd`copyset hub ls NAMESPACE/ --bucket ${bucket}`}.`,
      );
    return exitCodes.ok;
  },
});
