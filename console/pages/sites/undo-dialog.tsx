/** The dialog that undoes deletes, or brings a deleted bucket back. */

import { Button, Group, Text, TextInput } from '@mantine/core';
import { useMutation } from '@tanstack/react-query';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { describeUndo } from '../../../src/clients/terminal/describe-undo.ts';
import { printCount } from '../../../src/clients/terminal/print.ts';
import {
  type DeletedBucket,
  printSince,
  type UndoProgress,
  type UndoRequest,
} from '../../../src/contracts/admin/undo-service.ts';
import { streamAdmin } from '../../api/admin.ts';
import { useNewSignal } from '../../api/signal.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ErrorNotice, Notice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';
import { useWhenSitesChange } from './situation.tsx';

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
  return {
    progress,
    undo: (dryRun: boolean) => undo(dryRun).finally(() => setProgress(undefined)),
  };
}

type DialogProps = {
  readonly bucket: string;
  /** What the form begins with. Without it, that is the whole bucket and the last hour. */
  readonly suggested?: Partial<Pick<UndoRequest, 'prefix' | 'sinceMs'>> | undefined;
  readonly deleted?: DeletedBucket;
  readonly onClose: () => void;
};

export function UndoDialog({ bucket, suggested, deleted, onClose }: DialogProps) {
  const [prefix, setPrefix] = useState(suggested?.prefix ?? '');
  const [suggestedMs] = useState(() => (deleted ?? suggested)?.sinceMs ?? Date.now() - 3_600_000);
  const [since, setSince] = useState(localTime(suggestedMs));
  const [name, setName] = useState(deleted?.isNameTaken === true ? '' : bucket);
  const showResult = useShowResult();
  // The field has only seconds, and another bucket of this name may have been deleted in the same second.
  const sinceMs = since === localTime(suggestedMs) ? suggestedMs : new Date(since).getTime();
  const into = name === bucket ? undefined : name;
  const { progress, undo } = useUndo({ bucket, prefix, sinceMs, into });
  const preview = useMutation({ mutationFn: () => undo(true) });
  useWhenSitesChange(() => {
    if (!preview.isIdle) preview.mutate();
  });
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
