import { Anchor, Stack, Text } from '@mantine/core';
import { Link } from 'wouter';
import { useHistoryState } from 'wouter/use-browser-location';
import { printLine } from '../../../../src/clients/terminal/print.ts';
import { useBucket, useDocument } from '../../../api/buckets.ts';
import { Notice } from '../../../ui/notice.tsx';
import { hrefOf } from '../address.ts';
import type { Doomed } from './dependents.ts';
import { Undo } from './way-back.tsx';

/** This is the state of a history entry, because a link must not be able to claim that something was deleted. */
export type DeletedState = { readonly deleted: Doomed };

/** Leads back to the folder or the object whose deletion has opened this page, if it can be restored. */
export function JustDeleted({ bucket }: { readonly bucket: string }) {
  const deleted = useHistoryState<DeletedState | null>()?.deleted;
  const hasVersions = useDocument(bucket, 'versioning').data?.Status === 'Enabled';
  const isReplicated = useBucket(bucket)?.sites !== undefined;
  if (deleted === undefined || !(hasVersions || isReplicated)) return null;
  const { key, isFolder } = deleted;
  const href = isFolder ? `${hrefOf(bucket, { prefix: key, deleted: 'yes' })}&action=restore` : hrefOf(bucket, { key });
  return (
    <Notice tone="accent">
      <Stack gap="xs" style={{ overflowWrap: 'anywhere' }}>
        <Text>
          You have deleted {printLine(key)}.{' '}
          {hasVersions && (
            <Anchor component={Link} href={href} underline="always">
              Restore it
            </Anchor>
          )}
        </Text>
        {!hasVersions && <Undo doomed={deleted} />}
      </Stack>
    </Notice>
  );
}
