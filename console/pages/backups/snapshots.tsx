/** The list of snapshots, newest first. */
import { Box, Button, Group, Text } from '@mantine/core';
import { useDidUpdate } from '@mantine/hooks';
import { Archive } from 'lucide-react';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printCount } from '../../../src/clients/terminal/print.ts';
import type { BackupStatus, SnapshotList, SnapshotStatus } from '../../../src/contracts/admin/backup-service.ts';
import { useAdmin } from '../../api/admin.ts';
import type { FollowedJob } from '../../api/jobs.ts';
import { ActionButton, useParameter } from '../../ui/actions.tsx';
import { Ago, type Column, DataTable, timeOf } from '../../ui/data.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Named } from '../../ui/named.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';
import { PruneDialog, shortId, VerifyDialog } from './dialogs.tsx';
import { RestoreDialog } from './restore.tsx';

const firstRows = 10;

type Props = { readonly backups: BackupStatus | undefined; readonly job: FollowedJob };

/** Listing reads the backup repository, so the list is loaded again mainly when the status shows a change. */
export function Snapshots({ backups, job, runningJobs }: Props & { readonly runningJobs: number }) {
  const list = useAdmin('listBackups', {}, { everyMs: 60_000 });
  useDidUpdate(() => void list.refetch(), [backups?.backup.lastGoodMs, runningJobs]);
  const prune = (
    <ActionButton
      id="prune"
      label="Prune"
      needs={{ action: 'admin:pruneBackups' }}
      applies={Boolean(list.data?.snapshots.length)}
      dialog={(onClose) => <PruneDialog job={job} onClose={onClose} />}
    />
  );
  return (
    <Section title="Snapshots" description={backups && `In ${backups.url}`} actions={prune} isFlush>
      <Loaded query={list}>{(found) => <SnapshotTable {...found} backups={backups} job={job} />}</Loaded>
    </Section>
  );
}

const facts: readonly Column<SnapshotStatus>[] = [
  { head: 'Taken', cell: ({ atMs }) => <Named detail={<Ago ms={atMs} />}>{timeOf(atMs)}</Named> },
  {
    head: 'Snapshot',
    cell: (snapshot) => (
      <Group gap="xs">
        <code className="inline-code">{shortId(snapshot)}</code>
        {snapshot.isDamaged && <Badge tone="bad">damaged</Badge>}
        {snapshot.unreadable > 0 && <Badge tone="bad">lacks {counted(snapshot.unreadable, 'version')}</Badge>}
        {snapshot.excludedBuckets?.length ? (
          <Text size="xs" c="dimmed">
            without {snapshot.excludedBuckets.join(', ')}
          </Text>
        ) : null}
      </Group>
    ),
  },
  { head: 'Versions', right: true, cell: ({ versions }) => printCount(versions) },
  { head: 'Size', right: true, cell: ({ bytes, scope }) => (scope === 'store' ? printBytes(bytes) : 'no data') },
  { head: 'Added', right: true, cell: ({ addedBytes }) => printBytes(addedBytes) },
];

function seriesColumn(ownSeries: string | undefined): Column<SnapshotStatus> {
  const cell = ({ series }: SnapshotStatus) => (
    <Group gap="xs">
      <code className="inline-code">{series.slice(0, 8)}</code>
      {series === ownSeries && <Badge tone="good">this store</Badge>}
    </Group>
  );
  return { head: 'Series', cell };
}

function SnapshotTable({ snapshots, damaged, ownSeries, backups, job }: Props & SnapshotList) {
  const [show, setShow] = useParameter('show');
  const [open] = useParameter('action');
  const hasSeveralSeries = new Set(snapshots.map(({ series }) => series)).size > 1;
  // The list is grouped by series, so the first rows could otherwise all be another store's.
  const ordered = hasSeveralSeries ? snapshots.toSorted((left, right) => left.atMs - right.atMs) : snapshots;
  // A new snapshot must not push away the row whose dialog is open.
  const rows = ordered.toReversed().filter(({ id }, at) => show === 'all' || at < firstRows || open.endsWith(id));
  const buttons = (snapshot: SnapshotStatus) => (
    <Group gap="xs" justify="flex-end" wrap="nowrap">
      <ActionButton
        id={`verify:${snapshot.id}`}
        label="Verify"
        look="small"
        needs={{ action: 'admin:verifyBackup' }}
        dialog={(onClose) => <VerifyDialog snapshot={snapshot} job={job} onClose={onClose} />}
      />
      <ActionButton
        id={`restore:${snapshot.id}`}
        label="Restore"
        look="small"
        needs={{ action: 'admin:restoreBackup', administrator: true }}
        applies={snapshot.scope === 'store'}
        dialog={(onClose) => (
          <RestoreDialog snapshot={snapshot} url={backups?.url ?? 'URL'} job={job} onClose={onClose} />
        )}
      />
    </Group>
  );
  const series = hasSeveralSeries ? [seriesColumn(ownSeries)] : [];
  const columns = [...facts, ...series, { head: 'Actions', isHeadHidden: true, right: true, cell: buttons }];
  return (
    <>
      {damaged.length > 0 && (
        <Box px="lg" py="xs">
          <Notice tone="bad">{`These snapshot files are damaged: ${damaged.join(', ')}`}</Notice>
        </Box>
      )}
      {snapshots.length === 0 ? (
        <Empty icon={Archive} title="There is no snapshot yet" command="copyset backup create">
          Take the first one now, or wait for the schedule.
        </Empty>
      ) : (
        <DataTable label="Snapshots" columns={columns} rows={rows} keyOf={({ id }) => id} />
      )}
      {rows.length < snapshots.length && (
        <Button variant="default" size="xs" m="lg" mt="xs" onClick={() => setShow('all')}>
          Show all {snapshots.length} snapshots
        </Button>
      )}
    </>
  );
}
