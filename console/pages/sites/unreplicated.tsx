/** The writes that a rejoin has set aside in this site. The section is hidden if there are none. */
import { Checkbox, Group, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { counted } from '../../../src/base/counted.ts';
import type { UnreplicatedWrites } from '../../../src/clients/admin/replication-status.ts';
import type { UnreplicatedRequest } from '../../../src/clients/admin/unreplicated-service.ts';
import { UnreplicatedSums } from '../../../src/clients/terminal/describe-unreplicated.ts';
import { streamAdmin } from '../../api/admin.ts';
import { useNewSignal } from '../../api/signal.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { sh } from '../../ui/command.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { ErrorNotice, Notice } from '../../ui/notice.tsx';
import { Section } from '../../ui/page.tsx';
import { useShowResult } from '../../ui/result.tsx';

/** The command lists all skipped writes. */
const maxReasons = 5;

export function Unreplicated({ unreplicated }: { readonly unreplicated: readonly UnreplicatedWrites[] }) {
  if (unreplicated.length === 0) return null;
  return (
    <Section
      title="Unreplicated writes"
      description="The home of their bucket does not have these writes, so this site has set them aside."
      isFlush
    >
      <DataTable label="Unreplicated writes" columns={columns} rows={unreplicated} keyOf={({ bucket }) => bucket} />
    </Section>
  );
}

const columns: readonly Column<UnreplicatedWrites>[] = [
  { head: 'Held in bucket', cell: ({ bucket }) => bucket },
  { head: 'Waiting', cell: (row) => amountOf(row) },
  { head: 'Actions', isHeadHidden: true, right: true, cell: (row) => <Actions {...row} /> },
];

function amountOf({ versions, isAll }: UnreplicatedWrites): string {
  return `${isAll ? '' : 'more than '}${counted(versions, 'write')}`;
}

function Actions(row: UnreplicatedWrites) {
  const { bucket } = row;
  const needs = { action: 'admin:handleUnreplicated', bucket, administrator: true } as const;
  return (
    <Group gap="xs" justify="flex-end" wrap="nowrap">
      <ActionButton
        id={`discard-writes:${bucket}`}
        label="Discard"
        look="small"
        needs={needs}
        dialog={(onClose) => <DiscardDialog {...row} onClose={onClose} />}
      />
      <ActionButton
        id={`restore-writes:${bucket}`}
        label="Restore"
        look="small"
        needs={needs}
        dialog={(onClose) => <RestoreDialog {...row} onClose={onClose} />}
      />
    </Group>
  );
}

/** Resolves with the sums, and with the reasons for the first writes that were left out. */
async function handle(request: UnreplicatedRequest, signal: AbortSignal): Promise<string> {
  const sums = new UnreplicatedSums();
  const reasons: string[] = [];
  for await (const write of streamAdmin('handleUnreplicated', request, signal)) {
    sums.add(write);
    if (write.reason !== undefined && reasons.length < maxReasons) reasons.push(`${write.key}: ${write.reason}.`);
  }
  return [sums.describe({ isListing: request.action === 'list' }), ...reasons].join(' ');
}

/** The action is aborted when the component disappears. */
function useAction(title: string, request: UnreplicatedRequest) {
  const newSignal = useNewSignal();
  const showResult = useShowResult();
  return async () => showResult({ title, body: <Text>{await handle(request, newSignal())}</Text> });
}

type DialogProps = UnreplicatedWrites & { readonly onClose: () => void };

function RestoreDialog({ bucket, onClose }: DialogProps) {
  const [force, setForce] = useState(false);
  const title = `Restore the writes in ${bucket}`;
  const preview = useQuery({
    queryKey: ['unreplicated', bucket, force],
    queryFn: ({ signal }) => handle({ bucket, action: 'list', force }, signal),
    gcTime: 0,
  });
  const run = useAction(title, { bucket, action: 'restore', force });
  const command = sh`copyset unreplicated ${`s3://${bucket}`} --restore`;
  return (
    <ActionDialog
      title={title}
      label="Restore"
      command={force ? `${command} --force` : command}
      run={run}
      onClose={onClose}
    >
      <Text>
        They are written again through the home of their bucket, in their original order. Closing this dialog stops the
        restore, and another one continues it.
      </Text>
      <Checkbox
        label="Also replace later writes, and repeat deletes that cannot be undone"
        checked={force}
        onChange={(event) => setForce(event.currentTarget.checked)}
      />
      <ErrorNotice error={preview.error} />
      {preview.data && <Notice>{preview.data}</Notice>}
    </ActionDialog>
  );
}

function DiscardDialog({ onClose, ...row }: DialogProps) {
  const { bucket } = row;
  const title = `Discard the writes in ${bucket}`;
  const run = useAction(title, { bucket, action: 'discard', force: true });
  const command = sh`copyset unreplicated ${`s3://${bucket}`} --discard --force`;
  return (
    <ActionDialog title={title} label="Discard" command={command} confirmName={bucket} run={run} onClose={onClose}>
      <Text>This destroys the only copy of {amountOf(row)}. Clients may have been told that they had succeeded.</Text>
    </ActionDialog>
  );
}
