/** The teams that have caused the most load in the last minute. */
import { Text } from '@mantine/core';
import { printBytes, printCount } from '../../../src/clients/terminal/print.ts';
import type { TeamUsage } from '../../../src/contracts/admin/teams.ts';
import { useAdmin, useStatus } from '../../api/admin.ts';
import { ActionMenu } from '../../ui/actions.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge, type Tone } from '../../ui/state.tsx';
import { Limits, limitAction, teamOf } from './limits.tsx';

export function Teams({ isAtHome }: { readonly isAtHome: boolean }) {
  const status = useStatus();
  const keys = useAdmin('listKeys', {}).data?.filter(({ parent }) => parent === undefined) ?? [];
  const roles = useAdmin('listRoles', {}).data ?? [];
  const holders = new Map([...keys, ...roles].map((holder) => [teamOf(holder), holder]));
  const menu = ({ team }: TeamUsage) => {
    const holder = holders.get(team);
    const place = { id: `limit-team:${team}`, applies: isAtHome };
    return holder && <ActionMenu of={`team ${team}`} actions={[limitAction(holder, place)]} />;
  };
  const columns: readonly Column<TeamUsage>[] = [
    { head: 'Team', cell: ({ team }) => <Named>{team}</Named> },
    { head: 'Limits', cell: ({ team }) => holders.has(team) && <Limits limits={holders.get(team)?.limits} /> },
    { head: 'Requests', right: true, cell: ({ requests }) => <Total value={requests} print={printCount} /> },
    { head: 'Read', right: true, cell: ({ sentBytes }) => <Total value={sentBytes} print={printBytes} /> },
    { head: 'Written', right: true, cell: ({ receivedBytes }) => <Total value={receivedBytes} print={printBytes} /> },
    { head: 'Thread time', right: true, cell: ({ threadMs }) => `${(threadMs / 1000).toFixed(1)} s` },
    { head: 'Delayed', right: true, cell: ({ delayed }) => <Hindered count={delayed} tone="warn" /> },
    { head: 'Refused', right: true, cell: ({ refused }) => <Hindered count={refused} tone="bad" /> },
    { head: 'Actions', isHeadHidden: true, right: true, cell: menu },
  ];
  return (
    <Section
      title="Usage by team"
      description="The busiest teams of the last minute, on all nodes of this site. Limits apply to each node."
      isFlush
    >
      <Loaded query={status}>
        {({ teams }) =>
          teams.length > 0 ? (
            <DataTable label="Usage by team" columns={columns} rows={teams} keyOf={({ team }) => team} />
          ) : (
            <Text px="lg" pb="lg">
              There were no requests.
            </Text>
          )
        }
      </Loaded>
    </Section>
  );
}

/** The total of a minute, with the average per second that a limit can be compared with. */
function Total({ value, print }: { readonly value: number; readonly print: (value: number) => string }) {
  return <Named detail={value >= 60 && `${print(Math.round(value / 60))}/s`}>{print(value)}</Named>;
}

function Hindered({ count, tone }: { readonly count: number; readonly tone: Tone }) {
  return count === 0 ? '0' : <Badge tone={tone}>{printCount(count)}</Badge>;
}
