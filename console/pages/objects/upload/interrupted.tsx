import { Button, Group, Stack, Text } from '@mantine/core';
import { counted } from '../../../../src/base/text/counted.ts';
import { printCount, printLine } from '../../../../src/clients/terminal/print.ts';
import type { Selection } from '../../../api/selections.ts';
import { Notice } from '../../../ui/notice.tsx';
import { s3Url } from '../address.ts';
import { KeyList } from '../key-list.tsx';
import { Chooser } from './chooser.tsx';
import { addUploads, dismissSelection } from './queue.ts';

/** Names the files that a reload has kept from being uploaded. */
export function Interrupted({ selection }: { readonly selection: Selection }) {
  const { key, files, missingFiles, missing } = selection;
  const paths = missing.map((each) => each.slice(key.length));
  const isFolder = paths.some((path) => path.includes('/'));
  const what = isFolder ? 'folder' : 'files';
  return (
    <Notice tone="warn">
      <Stack gap="xs">
        <Text style={{ overflowWrap: 'anywhere' }}>
          The upload to {printLine(s3Url(selection))} was interrupted. Missing: {printCount(missingFiles)} of{' '}
          {counted(files, 'file')}. Choose the {what} again; what is already there will be skipped.
        </Text>
        <KeyList label="Missing files" keys={paths} count={missingFiles} />
        <Group gap="xs">
          <Chooser
            variant="default"
            size="xs"
            isFolder={isFolder}
            onFiles={(chosen) => void addUploads(selection, chosen)}
          >
            Choose the {what} again
          </Chooser>
          <Button variant="default" size="xs" onClick={() => dismissSelection(selection)}>
            Dismiss
          </Button>
        </Group>
      </Stack>
    </Notice>
  );
}
