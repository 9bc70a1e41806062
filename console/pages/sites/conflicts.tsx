/** The keys that several sites wrote at the same time. The section is hidden if no bucket is multi-primary. */
import { Anchor, Text } from '@mantine/core';
import { useDidUpdate } from '@mantine/hooks';
import { Link } from 'wouter';
import { counted } from '../../../src/base/text/counted.ts';
import { conflictAdvice, conflictCommands, printTime } from '../../../src/clients/terminal/describe-links.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { Conflict, ConflictCount, ConflictingVersion } from '../../../src/contracts/admin/conflict-service.ts';
import { useAdmin } from '../../api/admin.ts';
import { restoreVersion } from '../../api/objects.ts';
import { s3 } from '../../api/s3.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { type Action, ActionMenu } from '../../ui/actions.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';

const maxShown = 50;

export function Conflicts({ counts }: { readonly counts: readonly ConflictCount[] }) {
  if (counts.length === 0) return null;
  const count = counts.reduce((sum, each) => sum + each.count, 0);
  const none = counts.every(({ isAll }) => isAll) ? 'There are none.' : 'None has been found so far.';
  const found = count === 0 ? none : `This site knows ${counted(count, 'conflict')}.`;
  return (
    <Section
      title="Conflicts"
      description={`If two sites write a key at once, one version hides the other. ${found}`}
      isFlush
    >
      {count === 0 ? <div style={{ height: 10 }} /> : <ConflictTable count={count} />}
    </Section>
  );
}

/** The list is expensive for the server, so it is loaded again only when the count changes. */
function ConflictTable({ count }: { readonly count: number }) {
  const conflicts = useAdmin('listConflicts', {});
  useDidUpdate(() => void conflicts.refetch({ cancelRefetch: false }), [count]);
  return (
    <Loaded query={conflicts}>
      {(all) => (
        <>
          <DataTable label="Conflicts" columns={columns} rows={all.slice(0, maxShown)} keyOf={idOf} />
          {all.length > maxShown && (
            <Text c="dimmed" p="lg">
              These are the first {maxShown}. <code className="inline-code">copyset conflicts</code> lists all.
            </Text>
          )}
        </>
      )}
    </Loaded>
  );
}

const idOf = ({ bucket, other }: Conflict) => `${bucket}:${other.versionId}`;

const columns: readonly Column<Conflict>[] = [
  {
    head: 'Object',
    cell: ({ bucket, key }) => (
      <Named detail={bucket}>
        <Anchor component={Link} href={`/objects/${bucket}?${new URLSearchParams({ key })}`} inherit>
          {key}
        </Anchor>
      </Named>
    ),
  },
  {
    head: 'Winner',
    cell: ({ winner }) => <Version {...winner} note={winner.isCurrent ? '' : ', since overwritten'} />,
  },
  { head: 'Hidden version', cell: ({ other }) => <Version {...other} note="" /> },
  { head: 'Actions', isHeadHidden: true, right: true, cell: (conflict) => <Resolve conflict={conflict} /> },
];

function Version({ site, modifiedAtMs, bytes, isDeleteMarker, note }: ConflictingVersion & { readonly note: string }) {
  return (
    <Named detail={printTime(modifiedAtMs, Date.now()) + note}>
      {isDeleteMarker ? 'Deleted' : `${printBytes(bytes)} written`} in {site}
    </Named>
  );
}

function Resolve({ conflict }: { readonly conflict: Conflict }) {
  const { bucket, key, other } = conflict;
  const { restore, dismiss } = conflictCommands(conflict);
  const hidden = { bucket, key, versionId: other.versionId };
  const restoreHidden = () => (other.isDeleteMarker ? s3('DELETE', { bucket, key }) : restoreVersion(hidden));
  const actions: Action[] = [
    {
      id: `restore:${idOf(conflict)}`,
      label: 'Restore the hidden version',
      needs: { action: other.isDeleteMarker ? 's3:DeleteObject' : 's3:PutObject', bucket, key },
      dialog: (onClose) => (
        <ActionDialog
          title={`Restore the version from site ${other.site}`}
          label="Restore"
          command={restore}
          confirmName={bucket}
          run={restoreHidden}
          onClose={onClose}
        >
          <Text>{conflictAdvice}</Text>
        </ActionDialog>
      ),
    },
    {
      id: `dismiss:${idOf(conflict)}`,
      label: 'Delete the hidden version',
      needs: { action: 's3:DeleteObjectVersion', bucket, key },
      dialog: (onClose) => (
        <ActionDialog
          title={`Delete the version from site ${other.site}`}
          label="Delete"
          command={dismiss}
          confirmName={bucket}
          run={() => s3('DELETE', hidden)}
          onClose={onClose}
        >
          <Text>The winner stays, and the hidden version is deleted for good in all sites.</Text>
        </ActionDialog>
      ),
    },
  ];
  return <ActionMenu of={`the conflict of ${key}`} actions={actions} />;
}
