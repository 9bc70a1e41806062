/** The writes that a rejoin has set aside in this site. The section is hidden if there are none. */
import { Code, Stack, Text } from '@mantine/core';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { UnreplicatedSums } from '../../../src/clients/terminal/describe-unreplicated.ts';
import type { UnreplicatedWrites } from '../../../src/contracts/admin/replication-status.ts';
import { streamAdmin } from '../../api/admin.ts';
import { useNewSignal } from '../../api/signal.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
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
  {
    head: 'To keep the objects',
    cell: ({ bucket, newBucket }) => (
      <Stack gap={4} align="start">
        <Code>{sh`copyset bucket create ${newBucket}`}</Code>
        <Code>{sh`copyset unreplicated ${`s3://${bucket}`} --copy-to ${`s3://${newBucket}/${bucket}/`}`}</Code>
      </Stack>
    ),
  },
  { head: 'Actions', isHeadHidden: true, right: true, cell: (row) => <DiscardButton {...row} /> },
];

function amountOf({ versions, isAll }: UnreplicatedWrites): string {
  return `${isAll ? '' : 'more than '}${counted(versions, 'write')}`;
}

function DiscardButton(row: UnreplicatedWrites) {
  const { bucket } = row;
  return (
    <ActionButton
      id={`discard-writes:${bucket}`}
      label="Discard"
      look="small"
      needs={{ action: 'admin:handleUnreplicated', bucket, administrator: true }}
      dialog={(onClose) => <DiscardDialog {...row} onClose={onClose} />}
    />
  );
}

/** Resolves with the sums, and with the reasons for the first writes that were left out. */
async function discard(bucket: string, signal: AbortSignal): Promise<string> {
  const sums = new UnreplicatedSums();
  const reasons: string[] = [];
  for await (const write of streamAdmin('handleUnreplicated', { bucket, action: 'discard', force: true }, signal)) {
    sums.add(write);
    if (write.reason !== undefined && reasons.length < maxReasons) reasons.push(`${write.key}: ${write.reason}.`);
  }
  return [sums.describe(), ...reasons].join(' ');
}

type DialogProps = UnreplicatedWrites & { readonly onClose: () => void };

function DiscardDialog({ onClose, ...row }: DialogProps) {
  const { bucket } = row;
  const title = `Discard the writes in ${bucket}`;
  const newSignal = useNewSignal();
  const showResult = useShowResult();
  const run = async () => showResult({ title, body: <Text>{await discard(bucket, newSignal())}</Text> });
  const command = sh`copyset unreplicated ${`s3://${bucket}`} --discard --force`;
  return (
    <ActionDialog title={title} label="Discard" command={command} confirmName={bucket} run={run} onClose={onClose}>
      <Text>This destroys the only copy of {amountOf(row)}. Clients may have been told that they had succeeded.</Text>
    </ActionDialog>
  );
}
