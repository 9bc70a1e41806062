/** The table of one run's checkpoints, and that of several runs. Both get the checkpoints by ascending step. */
import { Anchor, Button, Group, Text } from '@mantine/core';
import { type ComponentProps, useState } from 'react';
import { Link } from 'wouter';
import { keepReasons, type ListedCheckpoint } from '../../../../src/base/checkpoints/contract.ts';
import { printBytes, printCount, printLine } from '../../../../src/clients/terminal/print.ts';
import { useBucket } from '../../../api/buckets.ts';
import { Ago, type Column, DataTable } from '../../../ui/data.tsx';
import { Named } from '../../../ui/named.tsx';
import { Badge } from '../../../ui/state.tsx';
import { hrefOf, nameOf, s3Url } from '../address.ts';

type Props = { readonly bucket: string; readonly checkpoints: readonly ListedCheckpoint[] };

const states = {
  complete: { tone: 'good', detail: undefined },
  incomplete: { tone: 'neutral', detail: 'has no last file' },
  changed: { tone: 'warn', detail: 'written to after its last file' },
  undersized: { tone: 'warn', detail: 'its save may have been cut short' },
} as const;

export function CheckpointTable({ bucket, checkpoints }: Props) {
  const columns: readonly Column<ListedCheckpoint>[] = [
    { head: 'Checkpoint', cell: ({ url }) => <Place bucket={bucket} url={url} print={nameOf} /> },
    {
      head: 'State',
      cell: ({ state }) => (
        <Named detail={states[state].detail}>
          <Badge tone={states[state].tone}>{state}</Badge>
        </Named>
      ),
    },
    { head: 'Safe in', cell: (checkpoint) => <SafeIn bucket={bucket} checkpoint={checkpoint} /> },
    {
      head: 'Retention',
      cell: ({ isDue, keptBecause }) =>
        isDue ? (
          <Named detail="after the grace period">will be deleted</Named>
        ) : (
          <Named detail={keptBecause && keepReasons[keptBecause]}>kept</Named>
        ),
    },
    { head: 'Size', right: true, cell: ({ bytes }) => printBytes(bytes) },
    { head: 'Written', right: true, cell: ({ modifiedAtMs }) => <Ago ms={modifiedAtMs} /> },
  ];
  return <ShortTable label="Checkpoints" columns={columns} rows={checkpoints.toReversed()} keyOf={({ url }) => url} />;
}

export function RunTable({ bucket, checkpoints }: Props) {
  const runs = [...Map.groupBy(checkpoints, ({ run }) => run)]
    .map(([url, all]) => ({
      url,
      count: all.length,
      hasConflict: all.some(({ keptBecause }) => keptBecause === 'conflict'),
      highest: all.findLast(({ state }) => state === 'complete'),
      bytes: all.reduce((sum, { bytes }) => sum + bytes, 0),
      modifiedAtMs: all.reduce((newest, { modifiedAtMs }) => Math.max(newest, modifiedAtMs), 0),
    }))
    .toSorted((left, right) => right.modifiedAtMs - left.modifiedAtMs);
  const columns: readonly Column<(typeof runs)[number]>[] = [
    {
      head: 'Run',
      cell: ({ url, hasConflict }) => (
        <Group gap="xs">
          <Place bucket={bucket} url={url} print={printLine} />
          {hasConflict && <Badge tone="warn">conflict</Badge>}
        </Group>
      ),
    },
    { head: 'Highest complete step', cell: ({ highest }) => (highest ? printCount(highest.step) : 'none') },
    { head: 'Safe in', cell: ({ highest }) => <SafeIn bucket={bucket} checkpoint={highest} /> },
    { head: 'Checkpoints', right: true, cell: ({ count }) => printCount(count) },
    { head: 'Size', right: true, cell: ({ bytes }) => printBytes(bytes) },
    { head: 'Written', right: true, cell: ({ modifiedAtMs }) => <Ago ms={modifiedAtMs} /> },
  ];
  return <ShortTable label="Runs" columns={columns} rows={runs} keyOf={({ url }) => url} />;
}

type PlaceProps = { readonly bucket: string; readonly url: string; readonly print: (key: string) => string };

function Place({ bucket, url, print }: PlaceProps) {
  const key = url.slice(s3Url({ bucket, key: '' }).length);
  const href = hrefOf(bucket, key.endsWith('/') ? { prefix: key } : { key });
  return (
    <Anchor component={Link} href={href} fw={500} style={{ overflowWrap: 'anywhere' }}>
      {print(key)}
    </Anchor>
  );
}

type SafeInProps = { readonly bucket: string; readonly checkpoint: ListedCheckpoint | undefined };

/** Only a complete checkpoint is safe, however many sites have the files of another one. */
function SafeIn({ bucket, checkpoint }: SafeInProps) {
  const sites = useBucket(bucket)?.sites ?? [];
  if (checkpoint?.state !== 'complete') return <Text c="dimmed">–</Text>;
  const { durableIn } = checkpoint;
  const lacking = durableIn.length === 0 ? [] : sites.filter((site) => !durableIn.includes(site));
  return (
    <Group gap="xs">
      {durableIn.join(', ') || 'this site'}
      {lacking.length > 0 && <Badge tone="warn">not confirmed by {lacking.join(', ')}</Badge>}
    </Group>
  );
}

/** Begins with few rows, so that the folder's objects stay in sight. */
function ShortTable<Row>({ rows, ...table }: ComponentProps<typeof DataTable<Row>>) {
  const [shown, setShown] = useState(6);
  const more = Math.min(100, rows.length - shown);
  return (
    <>
      <DataTable {...table} rows={rows.slice(0, shown)} />
      {more > 0 && (
        <Button variant="default" size="xs" mx="lg" mt="xs" mb="md" onClick={() => setShown(shown + more)}>
          Show {more} more
        </Button>
      )}
    </>
  );
}
