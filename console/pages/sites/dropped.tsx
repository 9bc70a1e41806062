/**
 * The read-only copies of buckets that are no longer replicated to this site. The section is hidden if there are none.
 */

import { Text } from '@mantine/core';
import { sh } from '../../../src/base/shell.ts';
import type { DroppedCopy } from '../../../src/contracts/admin/replication-status.ts';
import { callAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Section } from '../../ui/page.tsx';

export function Dropped({ dropped }: { readonly dropped: readonly DroppedCopy[] }) {
  if (dropped.length === 0) return null;
  return (
    <Section
      title="Dropped copies"
      description="These copies are no longer replicated, so they are read-only. Their home can add this site again."
      isFlush
    >
      <DataTable label="Dropped copies" columns={columns} rows={dropped} keyOf={({ bucket }) => bucket} />
    </Section>
  );
}

const columns: readonly Column<DroppedCopy>[] = [
  { head: 'Bucket', cell: ({ bucket }) => bucket },
  { head: 'Last known home', cell: ({ home }) => home },
  { head: 'Actions', isHeadHidden: true, right: true, cell: ({ bucket }) => <IndependenceButton bucket={bucket} /> },
];

function IndependenceButton({ bucket }: { readonly bucket: string }) {
  return (
    <ActionButton
      id={`independent:${bucket}`}
      label="Make independent"
      look="small"
      needs={{ action: 'admin:stopReplicating', bucket }}
      dialog={(onClose) => (
        <ActionDialog
          title={`Make ${bucket} an independent bucket`}
          label="Make independent"
          command={sh`copyset bucket replicate ${bucket} --stop`}
          confirmName={bucket}
          run={({ force }) => callAdmin('stopReplicating', { bucket, force })}
          onClose={onClose}
        >
          <Text>This copy accepts writes again. No other site sees them, and it sees none of theirs.</Text>
        </ActionDialog>
      )}
    />
  );
}
