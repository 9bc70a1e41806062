/** The members of an edge that runs on many machines. Those that need attention come first. */
import { Button, Text } from '@mantine/core';
import { useState } from 'react';
import { summarizeFleet } from '../../../src/clients/terminal/describe-fleet.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { EdgeStatus } from '../../../src/contracts/admin/edge-service.ts';
import { type JudgedMember, judgeMembers, skippedBy } from '../../../src/contracts/admin/member-conditions.ts';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';

const firstRows = 16;

const columns: readonly Column<JudgedMember>[] = [
  {
    head: 'Member',
    cell: ({ name, address, duplicates }) => <Named detail={[address, ...duplicates].join(', ')}>{name}</Named>,
  },
  { head: 'State', cell: (member) => <Condition member={member} /> },
  { head: 'Cache', right: true, cell: ({ usedBytes, budgetBytes }) => printPart(usedBytes, budgetBytes) },
  {
    head: 'Pinned and loaded',
    right: true,
    cell: ({ pinnedBytes, missingBytes }) => printPart(pinnedBytes - missingBytes, pinnedBytes),
  },
  { head: 'From site', right: true, cell: ({ bytesFrom }) => bytesFrom && printBytes(bytesFrom.site) },
  { head: 'From members', right: true, cell: ({ bytesFrom }) => bytesFrom && printBytes(bytesFrom.members) },
  { head: 'From disk', right: true, cell: ({ bytesFrom }) => bytesFrom && printBytes(bytesFrom.disk) },
];

export function printPart(bytes: number, totalBytes = 0): string {
  return totalBytes === 0 ? '' : `${printBytes(bytes)} of ${printBytes(totalBytes)}`;
}

export function Fleet({ edge }: { readonly edge: EdgeStatus }) {
  const [showsAll, setShowsAll] = useState(false);
  if (edge.members === undefined) return null;
  const members = judgeMembers(edge.members).sort(
    (left, right) =>
      Number(left.condition === 'connected') - Number(right.condition === 'connected') ||
      left.name.localeCompare(right.name, undefined, { numeric: true }),
  );
  const rows = showsAll ? members : members.slice(0, firstRows);
  return (
    <Section title={`Fleet ${edge.name}`} description={summarizeFleet(edge)} isFlush>
      <DataTable label={`Members of ${edge.name}`} columns={columns} rows={rows} keyOf={({ name }) => name} />
      {rows.length < members.length && (
        <Button variant="subtle" m="xs" onClick={() => setShowsAll(true)}>
          Show all {members.length} members
        </Button>
      )}
    </Section>
  );
}

function Condition({ member }: { readonly member: JudgedMember }) {
  const skipped = skippedBy(member);
  return (
    <>
      <Badge tone={member.condition === 'connected' ? 'good' : 'warn'}>{member.condition}</Badge>
      {member.state === 'silent' && (
        <Text size="xs" c="dimmed">
          <Ago ms={member.lastContactMs} />
        </Text>
      )}
      {skipped.length > 0 && (
        <Text size="xs" c="dimmed">
          skips {skipped.join(', ')}
        </Text>
      )}
    </>
  );
}
