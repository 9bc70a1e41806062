/** The table of one run's checkpoints, and that of several runs. Both get the newest commit of a run first. */
import { Anchor, Button, Group, Stack, Text } from '@mantine/core';
import { type ComponentProps, useState } from 'react';
import { Link } from 'wouter';
import { printBytes, printCount, printLine } from '../../../../src/clients/terminal/print.ts';
import {
  type CheckpointInfo,
  keepReasons,
  type ListedCheckpoint,
  type RunInfo,
} from '../../../../src/contracts/checkpoints/contract.ts';
import { dataStates } from '../../../../src/contracts/checkpoints/data.ts';
import { useBucket } from '../../../api/buckets.ts';
import { Ago, type Column, DataTable } from '../../../ui/data.tsx';
import { Named } from '../../../ui/named.tsx';
import { Badge } from '../../../ui/state.tsx';
import { hrefOf, keyOf, nameOf } from '../address.ts';
import { KeepButton } from './keep.tsx';

type Props = { readonly bucket: string; readonly checkpoints: readonly ListedCheckpoint[] };

export function CheckpointTable({ bucket, checkpoints }: Props) {
  const columns: readonly Column<ListedCheckpoint>[] = [
    {
      head: 'Checkpoint',
      cell: ({ url, step }) => (
        <Named detail={`step ${printCount(step)}`}>
          <Place bucket={bucket} url={url} print={nameOf} />
        </Named>
      ),
    },
    {
      head: 'State',
      cell: ({ state, change }) => (
        <Named detail={change && printLine(change)}>
          <Badge tone={state === 'intact' ? 'neutral' : 'warn'}>{state}</Badge>
        </Named>
      ),
    },
    { head: 'Safe in', cell: (checkpoint) => <SafeIn bucket={bucket} checkpoint={checkpoint} /> },
    ...(checkpoints.some(({ data, notes }) => (data ?? notes) !== undefined)
      ? [{ head: 'Data and notes', cell: (checkpoint: CheckpointInfo) => <Provenance {...checkpoint} /> }]
      : []),
    { head: 'Retention', cell: (checkpoint) => <Retention {...checkpoint} /> },
    { head: 'Size', right: true, cell: ({ bytes }) => printBytes(bytes) },
    { head: 'Committed', right: true, cell: ({ committedAtMs }) => <Ago ms={committedAtMs} /> },
    {
      head: 'Actions',
      right: true,
      isHeadHidden: true,
      cell: (checkpoint) => <KeepButton bucket={bucket} checkpoint={checkpoint} />,
    },
  ];
  return <ShortTable label="Checkpoints" columns={columns} rows={checkpoints} keyOf={({ url }) => url} />;
}

/** A fork that is gone gets no link, because another bucket may have its name. */
function Provenance({ data = [], notes = {} }: CheckpointInfo) {
  return (
    <Stack gap={2} miw="9rem" maw="22rem" style={{ overflowWrap: 'anywhere' }}>
      {data.map(({ url, state, forkId }, at) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: The list of a commit never changes.
        <Named key={at} detail={state === 'present' ? undefined : dataStates[state]}>
          {state === 'present' && forkId !== undefined ? (
            <Anchor component={Link} href={hrefOf(url.slice('s3://'.length), { prefix: '' })}>
              {url}
            </Anchor>
          ) : (
            url
          )}{' '}
          {(state === 'missing' || state === 'replaced') && <Badge tone="warn">{state}</Badge>}
        </Named>
      ))}
      {Object.entries(notes).map(([name, text]) => (
        <Text key={name} size="xs" c="dimmed">
          {name}={printLine(text)}
        </Text>
      ))}
    </Stack>
  );
}

function Retention({ isDue, isTagged, isCold, keptBecause }: ListedCheckpoint) {
  if (isDue) return <Named detail="after the grace period">will be deleted</Named>;
  const kept = isCold ? 'kept cold' : 'kept';
  if (isTagged) return <Named detail={keepReasons.tag}>always {kept}</Named>;
  return <Named detail={keptBecause && keepReasons[keptBecause]}>{kept}</Named>;
}

type RunsProps = Props & { readonly folder: string; readonly runs: readonly RunInfo[] };

export function RunTable({ bucket, folder, runs, checkpoints }: RunsProps) {
  const byRun = Map.groupBy(checkpoints, ({ run }) => run);
  const rows = runs
    .map((run) => ({ ...run, all: byRun.get(run.url) ?? [] }))
    .toSorted((left, right) => (right.all[0]?.committedAtMs ?? 0) - (left.all[0]?.committedAtMs ?? 0));
  const print = (key: string) => printLine(key.slice(folder.length));
  const columns: readonly Column<(typeof rows)[number]>[] = [
    { head: 'Run', cell: ({ url }) => <Place bucket={bucket} url={url} print={print} /> },
    { head: 'A job resumes from', cell: (run) => <ResumesFrom run={run} hasCommits={run.all.length > 0} /> },
    {
      head: 'Safe in',
      cell: ({ latest }) => (
        <SafeIn bucket={bucket} checkpoint={latest.outcome === 'found' ? latest.checkpoint : undefined} />
      ),
    },
    { head: 'Checkpoints', right: true, cell: ({ all }) => printCount(all.length) },
    { head: 'Size', right: true, cell: ({ all }) => printBytes(all.reduce((sum, { bytes }) => sum + bytes, 0)) },
    {
      head: 'Not committed',
      right: true,
      cell: ({ uncommitted: { files, bytes, isPartial } }) =>
        files === 0 ? '–' : `${isPartial ? 'at least ' : ''}${printBytes(bytes)}`,
    },
    {
      head: 'Last commit',
      right: true,
      cell: ({ all: [newest] }) => (newest ? <Ago ms={newest.committedAtMs} /> : '–'),
    },
  ];
  return <ShortTable label="Runs" columns={columns} rows={rows} keyOf={({ url }) => url} />;
}

/** The server's reasons are too long for a row, so they are left to the run's own page. */
function ResumesFrom({
  run: { latest, problem },
  hasCommits,
}: {
  readonly run: RunInfo;
  readonly hasCommits: boolean;
}) {
  switch (latest.outcome) {
    case 'found':
      return (
        <Group gap="xs">
          step {printCount(latest.checkpoint.step)}
          {(latest.warnings.length > 0 || problem !== undefined) && <Badge tone="warn">has warnings</Badge>}
        </Group>
      );
    case 'unclear':
      return (
        <Named detail={hasCommits ? 'open the run to see why' : 'nothing is committed'}>
          <Badge tone="bad">cannot resume</Badge>
        </Named>
      );
    case 'ask-home':
      return <Badge tone="warn">nothing in this site</Badge>;
    case 'none':
      return 'scratch';
  }
}

type PlaceProps = { readonly bucket: string; readonly url: string; readonly print: (key: string) => string };

function Place({ bucket, url, print }: PlaceProps) {
  const key = keyOf(url);
  const href = hrefOf(bucket, key.endsWith('/') ? { prefix: key } : { key });
  return (
    <Anchor component={Link} href={href} fw={500} display="block" miw="6.5rem" style={{ overflowWrap: 'anywhere' }}>
      {print(key)}
    </Anchor>
  );
}

type SafeInProps = { readonly bucket: string; readonly checkpoint: CheckpointInfo | undefined };

/** Only an intact checkpoint is safe, however many sites have the files of another one. */
function SafeIn({ bucket, checkpoint }: SafeInProps) {
  const sites = useBucket(bucket)?.sites ?? [];
  if (checkpoint?.state !== 'intact') return <Text c="dimmed">–</Text>;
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
