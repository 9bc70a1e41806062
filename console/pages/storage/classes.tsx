/** The placement classes that hold data: their copies or code, their space, and what may still fail. */
import { Text } from '@mantine/core';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { ClassStatus } from '../../../src/contracts/admin/class-status.ts';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';

const columns: readonly Column<ClassStatus>[] = [
  { head: 'Class', cell: ({ name }) => <Text fw={500}>{name}</Text> },
  {
    head: 'Buckets',
    cell: ({ buckets }) => (
      <Text truncate maw="14rem" title={buckets.join(', ')}>
        {buckets.join(', ')}
      </Text>
    ),
  },
  { head: 'Space', cell: ({ spaceFactor }) => `${spaceFactor.toFixed(2)} ×`, right: true },
  { head: 'On disks', cell: ({ storedBytes }) => storedBytes !== undefined && printBytes(storedBytes), right: true },
  { head: 'Usable', cell: ({ usableBytes }) => printBytes(usableBytes), right: true },
  { head: 'May still fail', cell: (status) => <Spare status={status} />, right: true },
];

/** The section is hidden until a bucket has an erasure code. */
export function Classes({ classes }: { readonly classes: readonly ClassStatus[] }) {
  if (classes.every(({ erasure }) => erasure === undefined)) return null;
  return (
    <Section title="Copies and erasure codes" description="All classes share the free space." isFlush>
      <DataTable label="Classes" columns={columns} rows={classes} keyOf={({ classId }) => String(classId)} />
    </Section>
  );
}

function Spare({ status: { survives, incompleteBlocks, summary } }: { readonly status: ClassStatus }) {
  const { volumes, nodes } = survives;
  const ofNodes = nodes === undefined ? '' : nodes > 0 ? ` or ${counted(nodes, 'node')}` : ', but no node';
  const text = volumes === 0 ? 'nothing' : counted(volumes, 'disk') + ofNodes;
  const tone = volumes === 0 || nodes === 0 || incompleteBlocks > 0 ? 'warn' : 'good';
  return (
    <div title={summary}>
      {volumes < 0 ? <Badge tone="bad">some data may be unreadable</Badge> : <Badge tone={tone}>{text}</Badge>}
      {incompleteBlocks > 0 && <Text size="xs" c="dimmed">{`${counted(incompleteBlocks, 'block')} to repair`}</Text>}
    </div>
  );
}
