/** The foreign targets of this site. The section appears only if there is one. */

import { Stack } from '@mantine/core';
import { counted } from '../../../src/base/text/counted.ts';
import { printTime } from '../../../src/clients/terminal/describe-links.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { TargetState, TargetStatus } from '../../../src/contracts/admin/target-service.ts';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Named } from '../../ui/named.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge, type Tone } from '../../ui/state.tsx';
import { describeBandwidth } from './links.ts';

const states = {
  'in-sync': { text: 'in sync', tone: 'good' },
  'catching-up': { text: 'catching up', tone: 'accent' },
  scanning: { text: 'scanning', tone: 'warn' },
  paused: { text: 'paused', tone: 'warn' },
  unreachable: { text: 'unreachable', tone: 'bad' },
  full: { text: 'full', tone: 'bad' },
  'read-only': { text: 'read-only', tone: 'bad' },
} as const satisfies Record<TargetState, { text: string; tone: Tone }>;
const incomplete = { text: 'incomplete', tone: 'warn' } as const;

const columns: readonly Column<TargetStatus>[] = [
  { head: 'Target', cell: ({ name, url }) => <Named detail={url}>{name}</Named> },
  {
    head: 'Source',
    cell: ({ bucket, prefix, deletes }) => (
      <Named detail={deletes ? 'copies deletes' : 'keeps deleted objects'}>{`s3://${bucket}/${prefix}`}</Named>
    ),
  },
  {
    head: 'State',
    cell: ({ state, uncopiedObjects }) => {
      const { text, tone } = state === 'in-sync' && uncopiedObjects > 0 ? incomplete : states[state];
      return <Badge tone={tone}>{text}</Badge>;
    },
  },
  {
    head: 'Safe up to',
    cell: ({ watermarkMs: ms }) => (ms === undefined ? 'no complete copy yet' : printTime(ms, Date.now())),
  },
  {
    head: 'Pending',
    cell: ({ pendingObjects: count, pendingBytes }) =>
      count === 0 ? 'none' : `${counted(count, 'object')} (${printBytes(pendingBytes)})`,
  },
  {
    head: 'Bandwidth',
    cell: ({ limitBytesPerSecond: rate }) => describeBandwidth(rate),
  },
];

export function Targets({ store: { targets = [], issues } }: { readonly store: StoreStatus }) {
  if (targets.length === 0) return null;
  const problems = issues.filter(({ about }) => about.target !== undefined).map(({ message }) => message);
  return (
    <Section title="Targets" description="Plain copies in other S3 services, HDFS and directories." isFlush>
      <DataTable label="Targets" columns={columns} rows={targets} keyOf={({ name }) => name} />
      {problems.length > 0 && (
        <Stack p="lg" gap="xs">
          {problems.map((text) => (
            <Notice key={text} tone="warn">
              {text}
            </Notice>
          ))}
        </Stack>
      )}
    </Section>
  );
}
