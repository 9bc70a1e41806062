/** The deleted versions that this site keeps, and the undo of deletes. The section is hidden if there are none. */
import { Button, Group, Text, TextInput } from '@mantine/core';
import { useMutation } from '@tanstack/react-query';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { describeUndo } from '../../../src/clients/terminal/describe-undo.ts';
import { printBytes, printCount, printDuration } from '../../../src/clients/terminal/print.ts';
import {
  type DeletedBucket,
  type KeptVersions,
  printSince,
  type UndoProgress,
  type UndoRequest,
} from '../../../src/contracts/admin/undo-service.ts';
import { callAdmin, streamAdmin } from '../../api/admin.ts';
import { useNewSignal } from '../../api/signal.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Named } from '../../ui/named.tsx';
import { ErrorNotice, Notice } from '../../ui/notice.tsx';
import { Section } from '../../ui/page.tsx';
import { useShowResult } from '../../ui/result.tsx';
import { Badge } from '../../ui/state.tsx';

export function Undo({ kept }: { readonly kept: readonly KeptVersions[] }) {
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

function Actions(kept: KeptVersions) {
  const { bucket, massDeletion } = kept;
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
      <ActionButton
        id={`undo:${bucket}`}
        label="Undo"
        look="small"
        needs={{ action: 'admin:undoDeletes', bucket }}
        dialog={(onClose) => <UndoDialog {...kept} onClose={onClose} />}
      />
    </Group>
  );
}

/** Returns the time in the form of an `<input type="datetime-local">`. */
function localTime(ms: number): string {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

/** `undo` resolves with the result in words. It is aborted when the component disappears. */
function useUndo(request: UndoRequest) {
  const [progress, setProgress] = useState<UndoProgress>();
  const newSignal = useNewSignal();
  const undo = async (dryRun: boolean) => {
    let text = '';
    for await (const report of streamAdmin('undoDeletes', { ...request, dryRun }, newSignal())) {
      if (!dryRun) setProgress(report);
      text = [describeUndo(report, { dryRun }), ...(report.notes ?? [])].join(' ');
    }
    return text;
  };
  return { progress, undo: (dryRun: boolean) => undo(dryRun).finally(() => setProgress(undefined)) };
}

type DialogProps = Pick<KeptVersions, 'bucket' | 'massDeletion'> & {
  readonly deleted?: DeletedBucket;
  readonly onClose: () => void;
};

export function UndoDialog({ bucket, massDeletion, deleted, onClose }: DialogProps) {
  const [prefix, setPrefix] = useState(massDeletion?.prefix ?? '');
  const [suggestedMs] = useState(() => (deleted ?? massDeletion)?.sinceMs ?? Date.now() - 3_600_000);
  const [since, setSince] = useState(localTime(suggestedMs));
  const [name, setName] = useState(deleted?.isNameTaken === true ? '' : bucket);
  const showResult = useShowResult();
  // The field has only seconds, and another bucket of this name may have been deleted in the same second.
  const sinceMs = since === localTime(suggestedMs) ? suggestedMs : new Date(since).getTime();
  const into = name === bucket ? undefined : name;
  const { progress, undo } = useUndo({ bucket, prefix, sinceMs, into });
  const preview = useMutation({ mutationFn: () => undo(true) });
  const change = (set: (text: string) => void, text: string) => {
    set(text);
    preview.reset();
  };
  const isValid = !Number.isNaN(sinceMs) && name !== '';
  const time = Number.isNaN(sinceMs) ? 'TIME' : printSince(sinceMs);
  const flags = into === undefined ? [] : ['--into', into || 'NEW-NAME'];
  const run = async () => {
    preview.reset();
    const text = await undo(false);
    showResult({ title: `Undo in ${bucket}`, body: <Text>{text}</Text> });
  };
  return (
    <ActionDialog
      title={deleted ? `Bring back ${bucket}` : `Undo deletes in ${bucket}`}
      label="Undo"
      command={sh`copyset undo ${`s3://${bucket}/${prefix}`} --since ${time} ${flags}`}
      isDisabled={!isValid}
      run={run}
      onClose={onClose}
    >
      <Text>
        Every object that was deleted under the prefix since that time is written again, unless it has a newer version.
        Closing this dialog stops the undo, and another one continues it.
      </Text>
      {deleted && <NameInput value={name} onChange={(text) => change(setName, text)} />}
      <TextInput label="Prefix" value={prefix} onChange={(event) => change(setPrefix, event.currentTarget.value)} />
      <Group align="flex-end" gap="xs">
        <TextInput
          label="Deleted since"
          type="datetime-local"
          step={1}
          flex={1}
          value={since}
          onChange={(event) => change(setSince, event.currentTarget.value)}
        />
        <Button
          variant="default"
          disabled={!isValid || progress !== undefined}
          loading={preview.isPending}
          onClick={() => preview.mutate()}
        >
          Dry run
        </Button>
      </Group>
      <ErrorNotice error={preview.error} />
      {preview.data && <Notice>{preview.data}</Notice>}
      {progress && (
        <Notice>{`Restored ${printCount(progress.restored)} of ${counted(progress.total, 'version')}.`}</Notice>
      )}
    </ActionDialog>
  );
}

function NameInput({ value, onChange }: { readonly value: string; readonly onChange: (text: string) => void }) {
  return (
    <TextInput
      label="Name"
      description="Under another name, the bucket keeps only the denials of its policy, and sends no events."
      value={value}
      onChange={(event) => onChange(event.currentTarget.value)}
    />
  );
}
