/** The buckets that were deleted in a protected pair, and that can return. The section is hidden if there are none. */
import { Text } from '@mantine/core';
import { useState } from 'react';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { DeletedBucket } from '../../../src/contracts/admin/undo-service.ts';
import { ActionButton, useParameter } from '../../ui/actions.tsx';
import { type Column, DataTable, timeOf } from '../../ui/data.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { UndoDialog } from './undo-dialog.tsx';

export function DeletedBuckets({ deleted }: { readonly deleted: readonly DeletedBucket[] }) {
  // A bucket leaves the list as soon as it exists again. Its row must stay, because closing the dialog stops the undo.
  const [action] = useParameter('action');
  const [opened, setOpened] = useState<DeletedBucket>();
  const listed = deleted.find((row) => actionOf(row) === action);
  if (listed !== undefined && (opened === undefined || actionOf(opened) !== action)) setOpened(listed);
  const isBack = listed === undefined && opened !== undefined && actionOf(opened) === action;
  const rows = isBack ? [opened, ...deleted] : deleted;
  if (rows.length === 0) return null;
  return (
    <Section
      title="Deleted buckets"
      description="The site that was a bucket's standby can bring it back, with its objects and its settings."
      isFlush
    >
      <DataTable label="Deleted buckets" columns={columns} rows={rows} keyOf={idOf} />
    </Section>
  );
}

const idOf = ({ bucket, deletedAtMs }: DeletedBucket) => `${bucket}:${deletedAtMs}`;
const actionOf = (row: DeletedBucket) => `bring-back:${idOf(row)}`;

const columns: readonly Column<DeletedBucket>[] = [
  {
    head: 'Bucket',
    cell: ({ bucket, isNameTaken }) => (
      <Named detail={isNameTaken ? 'A new bucket has this name' : undefined}>{bucket}</Named>
    ),
  },
  { head: 'Deleted', cell: ({ deletedAtMs }) => timeOf(deletedAtMs) },
  {
    head: 'Kept',
    cell: ({ replica, versions, bytes, givenUpAtMs, untilMs }) =>
      replica === undefined ? (
        <Named detail={givenUpAtMs ? 'Some were given up for lack of space' : `until ${timeOf(untilMs)}`}>
          {`${counted(versions, 'version')}, ${printBytes(bytes)}`}
        </Named>
      ) : (
        <Text size="sm">in site {replica}</Text>
      ),
  },
  {
    head: 'Actions',
    isHeadHidden: true,
    right: true,
    cell: (row) => (
      <ActionButton
        id={actionOf(row)}
        label="Bring back"
        look="small"
        applies={row.replica === undefined}
        needs={{ action: 'admin:undoDeletes', administrator: true }}
        dialog={(onClose) => <UndoDialog bucket={row.bucket} deleted={row} onClose={onClose} />}
      />
    ),
  },
];
