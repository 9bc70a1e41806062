/** Where the copies or fragments of an object are: on which volumes and nodes, and in which other sites. */
import { Button, Group, Stack, Text } from '@mantine/core';
import { useMutation, useQuery } from '@tanstack/react-query';
import { ShieldCheck } from 'lucide-react';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { BlockCopies, BlockCopy, CopyState } from '../../../src/contracts/admin/object-data.ts';
import { callAdmin, maxItems, streamAdmin, useStatus } from '../../api/admin.ts';
import { useBucket } from '../../api/buckets.ts';
import type { ObjectHead, ObjectRef } from '../../api/objects.ts';
import { useCan } from '../../api/session.ts';
import { useNewSignal } from '../../api/signal.ts';
import { Command } from '../../ui/command.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { ErrorNotice, Notice } from '../../ui/notice.tsx';
import { Section } from '../../ui/page.tsx';
import { describeRedundancy } from '../../ui/redundancy.tsx';
import { Badge, Meter, type Tone } from '../../ui/state.tsx';
import { s3Url } from './address.ts';
import { versionFlag } from './object-actions.tsx';

/** The copies on one volume. `state` is the worst of them. `data` and `parity` count fragments. */
type VolumeCopies = BlockCopy & { readonly bytes: number; readonly data: number; readonly parity: number };

type Tally = {
  readonly volumes: ReadonlyMap<string, VolumeCopies>;
  readonly bytes: number;
  readonly copies: number;
  readonly badCopies: number;
  /** After a verification: the blocks of which nothing matches the hash. */
  readonly lostBlocks: number;
  readonly isCoded: boolean;
};

const nothing: Tally = { volumes: new Map(), bytes: 0, copies: 0, badCopies: 0, lostBlocks: 0, isCoded: false };

/** From the best state to the worst. */
const states: Readonly<Record<CopyState, { readonly text: string; readonly tone: Tone }>> = {
  good: { text: 'verified', tone: 'good' },
  present: { text: 'present', tone: 'accent' },
  unreachable: { text: 'unreachable', tone: 'warn' },
  missing: { text: 'missing', tone: 'bad' },
  damaged: { text: 'damaged', tone: 'bad' },
};

function add(tally: Tally, { bytes, copies, placement }: BlockCopies): Tally {
  const rank = (state: CopyState) => Object.keys(states).indexOf(state);
  const volumes = new Map(tally.volumes);
  for (const copy of copies) {
    const before = volumes.get(copy.volume) ?? { ...copy, bytes: 0, data: 0, parity: 0 };
    volumes.set(copy.volume, {
      ...(rank(copy.state) > rank(before.state) ? copy : before),
      bytes: before.bytes + (copy.fragment?.bytes ?? bytes),
      data: before.data + Number(copy.fragment?.holds === 'data'),
      parity: before.parity + Number(copy.fragment?.holds === 'parity'),
    });
  }
  const bad = copies.filter(({ state }) => rank(state) > rank('present')).length;
  return {
    volumes,
    bytes: tally.bytes + bytes,
    copies: tally.copies + copies.length,
    badCopies: tally.badCopies + bad,
    lostBlocks: tally.lostBlocks + Number(!copies.some(({ state }) => state === 'good')),
    isCoded: placement.erasure !== undefined,
  };
}

export function Copies({ object, head }: { readonly object: ObjectRef; readonly head: ObjectHead }) {
  const { bucket, key } = object;
  const mayLocate = useCan('admin:objectLocations', { bucket, key }) === true && head.bytes > 0;
  const mayVerify = useCan('admin:verifyObject', { bucket, key }) === true && head.bytes > 0;
  const located = useQuery({
    queryKey: ['copies', object, head.etag],
    queryFn: ({ signal }) => callAdmin('objectLocations', object, signal),
    enabled: mayLocate,
    refetchOnWindowFocus: false,
  });
  const [verified, setVerified] = useState<Tally>();
  const newSignal = useNewSignal();
  const verify = useMutation({
    mutationFn: async () => {
      setVerified(nothing);
      for await (const block of streamAdmin('verifyObject', object, newSignal()))
        setVerified((before = nothing) => add(before, block));
    },
  });
  const isReplicated = head.headers['x-copyset-durable-in'] !== undefined;
  if (!mayLocate && !mayVerify && !isReplicated) return null;
  const result = verify.isSuccess ? verified : undefined;
  const button = (
    <Button
      variant="default"
      size="xs"
      leftSection={<ShieldCheck size={15} />}
      loading={verify.isPending}
      onClick={() => verify.mutate()}
    >
      Verify
    </Button>
  );
  return (
    <Section
      title={located.data?.[0]?.placement.erasure ? 'Fragments' : 'Copies'}
      description={describeBlocks(located.data)}
      actions={mayVerify && button}
      isFlush
    >
      {result !== undefined && <Volumes tally={result} />}
      {result === undefined && mayLocate && (
        <Loaded query={located}>{(blocks) => <Volumes tally={blocks.reduce(add, nothing)} />}</Loaded>
      )}
      {(isReplicated || !verify.isIdle) && (
        <Stack px="lg" pb="lg" pt="xs" gap="sm">
          {isReplicated && <Sites bucket={bucket} head={head} />}
          {verify.isPending && <Meter fraction={(verified?.bytes ?? 0) / head.bytes} label="Verified" />}
          <ErrorNotice error={verify.error} />
          {result !== undefined && <Verdict tally={result} />}
          {!verify.isIdle && <Command>{sh`copyset object verify ${versionFlag(object)} ${s3Url(object)}`}</Command>}
        </Stack>
      )}
    </Section>
  );
}

function describeBlocks(blocks: readonly BlockCopies[] | undefined): string | undefined {
  const data = blocks?.filter(({ holds }) => holds === 'data') ?? [];
  if (data[0] === undefined) return undefined;
  const { copies, spread } = data[0].placement;
  const count = `${blocks?.length === maxItems ? 'The first ' : ''}${counted(data.length, 'block')}`;
  // By default a volume is its own domain of the level `disk`, even if it shares a device with others.
  const apart = spread === 'disk' ? 'volume' : spread;
  return copies === 1
    ? `${count} with a single copy`
    : `${count} in ${describeRedundancy(data[0].placement)}, each on its own ${apart}`;
}

function Volumes({ tally }: { readonly tally: Tally }) {
  const status = useStatus().data;
  const volumes = [...tally.volumes.values()].map((held) => {
    const { name = '', node = held.domain.split('/')[3] } = status?.volumes.find(({ id }) => id === held.volume) ?? {};
    return { ...held, name, node };
  });
  const rows = volumes.toSorted((a, b) =>
    `${a.node} ${a.path}`.localeCompare(`${b.node} ${b.path}`, 'en', { numeric: true }),
  );
  const hasNodes = status?.nodes !== undefined || volumes.some(({ node }) => node !== volumes[0]?.node);
  const nodeColumn: Column<(typeof rows)[number]> = {
    head: 'Node',
    cell: ({ node, domain }) => <span title={domain}>{node}</span>,
  };
  const fragmentColumns: readonly (typeof nodeColumn)[] = [
    { head: 'Data', cell: ({ data }) => data, right: true },
    { head: 'Parity', cell: ({ parity }) => parity, right: true },
  ];
  const pathRem = 21 - (hasNodes ? 7 : 0) - (tally.isCoded ? 7 : 0);
  const columns: readonly (typeof nodeColumn)[] = [
    ...(hasNodes ? [nodeColumn] : []),
    {
      head: 'Volume',
      cell: ({ name, path }) => (
        <Text truncate maw={`${pathRem}rem`} size="xs" c="dimmed" title={path}>
          {name && (
            <Text span fw={500} size="sm" c="var(--text)" mr="xs">
              {name}
            </Text>
          )}
          {path || 'No volume'}
        </Text>
      ),
    },
    ...(tally.isCoded ? fragmentColumns : []),
    { head: 'Holds', cell: ({ bytes }) => printBytes(bytes), right: true },
    { head: 'State', cell: ({ state }) => <Badge tone={states[state].tone}>{states[state].text}</Badge>, right: true },
  ];
  return <DataTable label="Volumes" columns={columns} rows={rows} keyOf={({ volume }) => volume} />;
}

function Verdict({ tally: { copies, badCopies, lostBlocks, isCoded } }: { readonly tally: Tally }) {
  const [one, many] = isCoded ? ['fragment', 'fragments'] : ['copy', 'copies'];
  const lack = isCoded ? 'Too few good fragments were' : 'No good copy was';
  const repair = `Damaged and missing ${many} are repaired from the good ones.`;
  const [tone, text]: [Tone, string] =
    lostBlocks > 0
      ? ['bad', `${lack} found of ${counted(lostBlocks, 'block')}. \`copyset status\` says what to do.`]
      : badCopies > 0
        ? ['warn', `The object can be read, but ${badCopies} of ${copies} ${many} failed the check. ${repair}`]
        : ['good', `Every ${one} in this site was read and matches its hash.`];
  return (
    <div role="status">
      <Notice tone={tone}>{text}</Notice>
    </div>
  );
}

/** Only the home knows about all sites, so a site that is not confirmed may have the version too. */
function Sites({ bucket, head: { headers } }: { readonly bucket: string; readonly head: ObjectHead }) {
  const confirmed = headers['x-copyset-durable-in']?.split(',') ?? [];
  const others = useBucket(bucket)?.sites?.filter((site) => !confirmed.includes(site)) ?? [];
  const isPending = headers['x-amz-replication-status'] === 'PENDING';
  return (
    <Group gap="xs">
      <Text c="dimmed">{`Durable in ${confirmed.length} of ${headers['x-copyset-site-count']} sites`}</Text>
      {confirmed.map((site) => (
        <Badge key={site} tone="good">
          {site}
        </Badge>
      ))}
      {others.map((site) => (
        <Badge
          key={site}
          tone={isPending ? 'warn' : 'neutral'}
        >{`${site}: ${isPending ? 'not yet' : 'not known here'}`}</Badge>
      ))}
    </Group>
  );
}
