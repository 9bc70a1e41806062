/** The versions of one key. */
import { ActionIcon, Anchor, Button, Group, Text } from '@mantine/core';
import { useInfiniteQuery } from '@tanstack/react-query';
import { Trash2 } from 'lucide-react';
import { useState } from 'react';
import { Link, useLocation } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import { useDocument } from '../../api/buckets.ts';
import { type Cursor, type ListedObject, listObjects, type ObjectRef, restoreVersion } from '../../api/objects.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';
import { hrefOf, nameOf, nameToConfirm, s3Url } from './address.ts';
import { DeleteObject, type ObjectDialog } from './object-actions.tsx';

type Action = { readonly kind: 'restore' | 'delete'; readonly versionId: string };

export function Versions({ object: { bucket, key } }: { readonly object: ObjectRef }) {
  const [dialog, setDialog] = useState<Action>();
  const mayList = useCan('s3:ListBucketVersions', { bucket, prefix: key }) === true;
  // The key sorts before all longer keys that begin with it, so its versions end at the first other key.
  const query = useInfiniteQuery({
    queryKey: ['versions', bucket, key],
    queryFn: ({ pageParam: after, signal }) =>
      listObjects({ bucket, prefix: key, withVersions: true, limit: 20, after }, signal),
    initialPageParam: {} as Cursor,
    getNextPageParam: ({ next }) => (next?.['key-marker'] === key ? next : undefined),
    enabled: mayList,
    // Old versions come and go without a change of the current one. An update loads all pages again.
    refetchInterval: ({ state }) => state.error === null && 5000 * (state.data?.pages.length ?? 1),
  });
  const versions = query.data?.pages.flatMap(({ objects }) => objects.filter((each) => each.key === key)) ?? [];
  const hasHistory = versions.some(({ versionId, isDeleteMarker }) => versionId !== 'null' || isDeleteMarker);
  const columns = useColumns({ bucket, key }, setDialog);
  if (!mayList || (!hasHistory && !query.isError)) return null;
  const stored = versions.filter(({ isDeleteMarker }) => !isDeleteMarker);
  const storedBytes = stored.reduce((sum, { bytes }) => sum + bytes, 0);
  const total = `${counted(stored.length, 'version')} with ${printBytes(storedBytes)}`;
  const Shown = dialog?.kind === 'restore' ? Restore : DeleteObject;
  return (
    <Section title="Versions" description={query.hasNextPage ? `At least ${total}` : total} isFlush>
      <Loaded query={query}>
        {() => <DataTable label="Versions" columns={columns} rows={versions} keyOf={({ versionId }) => versionId} />}
      </Loaded>
      {query.hasNextPage && (
        <Button
          variant="default"
          size="xs"
          m="lg"
          mt="xs"
          loading={query.isFetchingNextPage}
          onClick={() => void query.fetchNextPage()}
        >
          Show older versions
        </Button>
      )}
      {dialog && <Shown object={{ bucket, key, versionId: dialog.versionId }} onClose={() => setDialog(undefined)} />}
    </Section>
  );
}

function useColumns({ bucket, key }: ObjectRef, start: (action: Action) => void): readonly Column<ListedObject>[] {
  const mayRead = useCan('s3:GetObjectVersion', { bucket, key });
  const mayWrite = useCan('s3:PutObject', { bucket, key });
  const mayDelete = useCan('s3:DeleteObjectVersion', { bucket, key });
  return [
    {
      head: 'Version',
      cell: ({ versionId, isDeleteMarker, isLatest }) => (
        <Group gap="xs" wrap="nowrap">
          {isDeleteMarker || !mayRead ? (
            <Text ff="monospace" size="xs">
              {versionId}
            </Text>
          ) : (
            <Anchor component={Link} href={hrefOf(bucket, { key, version: versionId })} ff="monospace" size="xs">
              {versionId}
            </Anchor>
          )}
          {isDeleteMarker ? <Badge>Deleted</Badge> : isLatest && <Badge tone="accent">Current</Badge>}
        </Group>
      ),
    },
    { head: 'Size', cell: ({ bytes, isDeleteMarker }) => !isDeleteMarker && printBytes(bytes), right: true },
    { head: 'Written', cell: ({ modifiedAtMs }) => <Ago ms={modifiedAtMs} />, right: true },
    {
      head: 'Actions',
      cell: ({ versionId, isLatest, isDeleteMarker }) => (
        <Group gap="xs" justify="flex-end" wrap="nowrap">
          {mayRead && mayWrite && !isLatest && !isDeleteMarker && (
            <Button variant="default" size="compact-sm" onClick={() => start({ kind: 'restore', versionId })}>
              Restore
            </Button>
          )}
          {mayDelete && (
            <ActionIcon
              variant="subtle"
              color="gray"
              c="dimmed"
              aria-label={`Delete the version ${versionId}`}
              onClick={() => start({ kind: 'delete', versionId })}
            >
              <Trash2 size={15} />
            </ActionIcon>
          )}
        </Group>
      ),
      right: true,
      isHeadHidden: true,
    },
  ];
}

function Restore({ object, onClose }: ObjectDialog) {
  const [, navigate] = useLocation();
  const { bucket, key, versionId = '' } = object;
  const keepsAll = useDocument(bucket, 'versioning').data?.Status === 'Enabled';
  return (
    <ActionDialog
      title={`Restore ${nameOf(key)}`}
      label="Restore"
      confirmName={keepsAll ? undefined : nameToConfirm(bucket, key)}
      command={sh`copyset cp --version-id ${versionId} ${s3Url(object)} ${s3Url(object)}`}
      run={() => restoreVersion(object).then(() => navigate(hrefOf(bucket, { key }), { replace: true }))}
      onClose={onClose}
    >
      <Text>
        A copy of this version becomes the current object.{' '}
        {keepsAll
          ? 'All other versions stay.'
          : 'While versioning is suspended, it replaces the version “null” for good.'}
      </Text>
    </ActionDialog>
  );
}
