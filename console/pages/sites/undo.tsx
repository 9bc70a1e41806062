/** The deleted versions that this site keeps, and the undo of deletes. The section is hidden if there are none. */
import { Button, Group, Stack, Text } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printCount, printDuration } from '../../../src/clients/terminal/print.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { KeptVersions } from '../../../src/contracts/admin/undo-service.ts';
import { callAdmin } from '../../api/admin.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog, Dialog } from '../../ui/action-dialog.tsx';
import { ActionButton, useParameter } from '../../ui/actions.tsx';
import { Command } from '../../ui/command.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';
import { UndoDialog } from './undo-dialog.tsx';

/**
 * The dialog belongs to no row, because `?action=undo:BUCKET&prefix=PREFIX` must also open it in a site that the
 * deletes have not reached yet, or in which they were made.
 */
export function Undo({ store }: { readonly store: StoreStatus }) {
  const [action] = useParameter('action');
  const bucket = /^undo:(.+)$/.exec(action)?.[1];
  return (
    <>
      <KeptSection kept={store.kept ?? []} />
      {bucket !== undefined && (
        <ActionButton
          id={action}
          label="Undo"
          applies={false}
          needs={{ action: 'admin:undoDeletes', bucket }}
          dialog={(onClose) => <LinkedDialog key={bucket} store={store} bucket={bucket} onClose={onClose} />}
        />
      )}
    </>
  );
}

type LinkedProps = { readonly store: StoreStatus; readonly bucket: string; readonly onClose: () => void };

function LinkedDialog({ store, bucket, onClose }: LinkedProps) {
  const [prefix, setPrefix] = useParameter('prefix');
  const kept = store.kept?.find((each) => each.bucket === bucket);
  // The choice is made once, because replacing the dialog would stop its undo.
  const [keepers] = useState(() => (kept === undefined ? otherKeepers(store, bucket) : []));
  const close = () => {
    setPrefix('');
    onClose();
  };
  if (keepers.length === 0)
    return <UndoDialog bucket={bucket} suggested={prefix === '' ? kept?.massDeletion : { prefix }} onClose={close} />;
  return (
    <Dialog title={`Undo deletes in ${bucket}`} onClose={close}>
      <Stack>
        <Text>
          What was deleted in this site is kept by site {keepers.join(' and site ')}. To restore it, open this path in
          the console of {keepers.length === 1 ? 'that site' : 'one of them'}.
        </Text>
        <Command label="path">{`/sites?${new URLSearchParams({ action: `undo:${bucket}`, prefix })}`}</Command>
        <Group justify="flex-end">
          <Button onClick={close}>Done</Button>
        </Group>
      </Stack>
    </Dialog>
  );
}

/** A site keeps only the versions that other sites have deleted. The list is empty unless this site accepts deletes. */
function otherKeepers({ group, replication = [] }: StoreStatus, bucket: string): string[] {
  const status = replication.find((each) => each.bucket === bucket);
  if (group === undefined || status === undefined) return [];
  const acceptsDeletes = status.home === group.self || status.writers?.includes(group.self) === true;
  return acceptsDeletes ? status.sites.filter((site) => site !== group.self) : [];
}

function KeptSection({ kept }: { readonly kept: readonly KeptVersions[] }) {
  const [first] = kept;
  if (first === undefined) return null;
  const time = printDuration(first.windowMs).replace(/ 0 \w+$/, '');
  return (
    <Section
      title="Undo deletes"
      description={`When another site deletes a version, this site keeps it for ${time} and can write it again.`}
      isFlush
    >
      <DataTable label="Buckets with deletes" columns={columns} rows={kept} keyOf={({ bucket }) => bucket} />
    </Section>
  );
}

const columns: readonly Column<KeptVersions>[] = [
  {
    head: 'Bucket',
    cell: ({ bucket, givenUpAtMs }) => (
      <Named detail={givenUpAtMs && 'Some versions were given up for lack of space'}>{bucket}</Named>
    ),
  },
  { head: 'Kept', cell: ({ versions, bytes }) => `${counted(versions, 'version')}, ${printBytes(bytes)}` },
  {
    head: 'Mass deletion',
    cell: ({ massDeletion: found }) =>
      found === undefined ? (
        'none'
      ) : (
        <Badge tone="bad">
          {printCount(found.objects)} of {counted(found.objectsBefore, 'object')}
        </Badge>
      ),
  },
  { head: 'Actions', isHeadHidden: true, right: true, cell: (row) => <Actions {...row} /> },
];

function Actions({ bucket, massDeletion }: KeptVersions) {
  const [, setAction] = useParameter('action');
  const canUndo = useCan('admin:undoDeletes', { bucket });
  return (
    <Group gap="xs" justify="flex-end" wrap="nowrap">
      <ActionButton
        id={`accept:${bucket}`}
        label="Accept"
        look="small"
        applies={massDeletion !== undefined}
        needs={{ action: 'admin:acceptDeletion', bucket }}
        dialog={(onClose) => (
          <ActionDialog
            title={`Accept the deletes in ${bucket}`}
            label="Accept"
            command={sh`copyset undo ${`s3://${bucket}`} --accept`}
            run={() => callAdmin('acceptDeletion', { bucket })}
            onClose={onClose}
          >
            <Text>This site stops reporting the mass deletion. The deletes can still be undone.</Text>
          </ActionDialog>
        )}
      />
      {canUndo && (
        <Button variant="default" size="xs" onClick={() => setAction(`undo:${bucket}`)}>
          Undo
        </Button>
      )}
    </Group>
  );
}
