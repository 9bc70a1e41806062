import { Box, Button, CloseButton, FileButton, Group, Stack, Text } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../../src/base/shell.ts';
import { counted } from '../../../../src/base/text/counted.ts';
import { printBytes, printCount, printLine } from '../../../../src/clients/terminal/print.ts';
import type { Selection } from '../../../api/selections.ts';
import { useSession } from '../../../api/session.ts';
import { ActionDialog } from '../../../ui/action-dialog.tsx';
import { Command } from '../../../ui/command.tsx';
import { describeError } from '../../../ui/notice.tsx';
import { Section } from '../../../ui/page.tsx';
import { Badge, Meter } from '../../../ui/state.tsx';
import { nameOf, s3Url } from '../address.ts';
import { Interrupted } from './interrupted.tsx';
import {
  dismissUpload,
  lastFilesAtStake,
  resumeUpload,
  startUpload,
  type Upload,
  useInterrupted,
  useUploads,
} from './queue.ts';

const maxShown = 5;
/** The uploads that need the user come first. */
const order = ['failed', 'exists', 'interrupted', 'sending', 'waiting', 'done'] as const;

/** Shows the uploads to a bucket, if there are any. */
export function Uploads({ bucket }: { readonly bucket: string }) {
  const { name: user } = useSession();
  const uploads = useUploads(user).filter((upload) => upload.bucket === bucket);
  const selections = useInterrupted(user).filter((selection) => selection.bucket === bucket);
  const [toConfirm, setToConfirm] = useState<readonly Upload[]>();
  const replace = (some: readonly Upload[]) =>
    lastFilesAtStake(some).length > 0 ? setToConfirm(some) : some.forEach(startUpload);
  const byState = Object.groupBy(uploads, ({ state }) => state);
  const sorted = order.flatMap((state) => byState[state] ?? []);
  const [first] = sorted;
  if (first === undefined && selections.length === 0) return null;
  const { done = [], failed = [], exists = [] } = byState;
  const button = (label: string, onClick: () => void) => (
    <Button variant="default" size="xs" onClick={onClick}>
      {label}
    </Button>
  );
  return (
    <Section
      title="Uploads"
      description={<span role="status">{describeProgress(uploads, selections)}</span>}
      actions={
        <>
          {failed.length > 1 && button('Retry all', () => failed.forEach(startUpload))}
          {exists.length > 1 && button(`Replace all ${printCount(exists.length)}`, () => replace(exists))}
          {exists.length > 1 && button(`Skip all ${printCount(exists.length)}`, () => exists.forEach(dismissUpload))}
          {done.length === uploads.length
            ? done.length > 0 && button('Clear', () => done.forEach(dismissUpload))
            : uploads.length > 1 && button('Cancel the rest', () => uploads.forEach(dismissUpload))}
        </>
      }
    >
      {selections.map((selection) => (
        <Interrupted key={`${selection.files}/${selection.missing[0]}`} selection={selection} />
      ))}
      {sorted.slice(0, maxShown).map((upload) => (
        <UploadRow key={upload.key} upload={upload} onReplace={() => replace([upload])} />
      ))}
      {sorted.length > maxShown && <Text c="dimmed">And {printCount(sorted.length - maxShown)} more.</Text>}
      {first && <Command>{sh`copyset cp ${`./${nameOf(first.key)}`} ${s3Url(first)}`}</Command>}
      {toConfirm && <ReplaceDialog uploads={toConfirm} onClose={() => setToConfirm(undefined)} />}
    </Section>
  );
}

/** An interrupted upload in parts has a row, and is also among the missing files of its selection. */
function describeProgress(uploads: readonly Upload[], selections: readonly Selection[]): string {
  const missing = new Set(selections.flatMap((selection) => selection.missing));
  const own = uploads.filter(({ key }) => !missing.has(key));
  const done = own.filter(({ state }) => state === 'done');
  const files = selections.reduce((sum, each) => sum + each.files, own.length);
  const arrived = selections.reduce((sum, each) => sum + each.files - each.missingFiles, done.length);
  const skipped = done.filter(({ isSkipped }) => isSkipped).length;
  const earlier = skipped > 0 ? `, of which ${counted(skipped, 'was', 'were')} already there` : '';
  return `${printCount(arrived)} of ${counted(files, 'file')} uploaded${earlier}`;
}

function ReplaceDialog({ uploads, onClose }: { readonly uploads: readonly Upload[]; readonly onClose: () => void }) {
  const [keys] = useState(() => lastFilesAtStake(uploads).map(({ key }) => printLine(key)));
  const more = keys.length > maxShown ? ` and ${printCount(keys.length - maxShown)} more` : '';
  return (
    <ActionDialog
      title={`Replace ${counted(uploads.length, 'file')} of a complete folder`}
      label="Delete and replace"
      run={async () => uploads.forEach(startUpload)}
      onClose={onClose}
    >
      <Text>
        This first deletes {keys.slice(0, maxShown).join(', ') + more}, so that no program loads a mix of old and new
        files. The folder is complete again when all its files are uploaded. If you cancel one of them, it stays
        incomplete.
      </Text>
    </ActionDialog>
  );
}

function UploadRow({ upload, onReplace }: { readonly upload: Upload; readonly onReplace: () => void }) {
  const { state, bytes, sentBytes, error } = upload;
  const name = printLine(upload.key);
  const [wrongName, setWrongName] = useState<string>();
  const resume = (file: File | null) => {
    if (file === null) return;
    if (file.name === upload.key.split('/').at(-1)) resumeUpload(upload, file);
    else setWrongName(file.name);
  };
  const advice =
    wrongName === undefined ? 'Select the file again' : `Select ${nameOf(upload.key)}, not ${printLine(wrongName)},`;
  const text = {
    waiting: `${printBytes(bytes)}, waiting`,
    sending: `${printBytes(sentBytes)} of ${printBytes(bytes)}`,
    done: printBytes(bytes),
    failed: error instanceof Error ? describeError(error) : '',
    exists: 'An object with this name exists.',
    interrupted: `This upload of ${printBytes(bytes)} was interrupted. ${advice} to continue.`,
  }[state];
  return (
    <Group wrap="nowrap" gap="sm">
      <Stack gap={0} flex={1} miw={0}>
        <Text fw={500} style={{ overflowWrap: 'anywhere' }}>
          {name}
        </Text>
        <Text size="xs" c={state === 'failed' ? 'var(--bad)' : 'dimmed'}>
          {text}
        </Text>
      </Stack>
      {state === 'sending' && (
        <Box w="35%">
          <Meter fraction={sentBytes / bytes} label={`Upload of ${name}`} />
        </Box>
      )}
      {state === 'done' && <Badge tone="good">{upload.isSkipped ? 'Already there' : 'Uploaded'}</Badge>}
      {(state === 'failed' || state === 'exists') && (
        <Button variant="default" size="xs" onClick={state === 'failed' ? () => startUpload(upload) : onReplace}>
          {state === 'failed' ? 'Retry' : 'Replace'}
        </Button>
      )}
      {state === 'interrupted' && (
        <FileButton onChange={resume}>
          {(props) => (
            <Button variant="default" size="xs" {...props}>
              Select the file
            </Button>
          )}
        </FileButton>
      )}
      <CloseButton
        aria-label={`${state === 'done' ? 'Hide' : 'Cancel'} ${name}`}
        onClick={() => dismissUpload(upload)}
      />
    </Group>
  );
}
