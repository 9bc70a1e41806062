/** The sites of the group. */

import { Group, NumberInput, Text } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { printSkew } from '../../../src/clients/terminal/describe-links.ts';
import { type GroupSiteStatus, type GroupStatus, limitsOf } from '../../../src/contracts/admin/group-service.ts';
import { callAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { type Action, ActionButton, ActionMenu } from '../../ui/actions.tsx';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Named } from '../../ui/named.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Section } from '../../ui/page.tsx';
import { useShowResult } from '../../ui/result.tsx';
import { Badge } from '../../ui/state.tsx';
import { useUnconfirmed } from '../access/unconfirmed.tsx';
import { InviteButton } from './connect.tsx';
import { SiteFailoverDialog } from './failover.tsx';
import { describeBandwidth, siteTones } from './links.ts';
import { ProtectButton, StopProtectingDialog } from './protect.tsx';

type Closable = { readonly onClose: () => void };

export function Members({ group }: { readonly group: GroupStatus }) {
  const pairColumn: Column<GroupSiteStatus> = {
    head: 'Pair',
    cell: ({ name, standby }) => (
      <Group gap="xs">
        {name === group.activeSite && <Badge tone="accent">active</Badge>}
        {standby !== undefined && `paired with ${standby}`}
      </Group>
    ),
  };
  const columns: readonly Column<GroupSiteStatus>[] = [
    { head: 'Site', cell: ({ name, addresses }) => <Named detail={addresses.join(', ')}>{name}</Named> },
    { head: 'State', cell: ({ state }) => <Badge tone={siteTones[state]}>{state.replace('-', ' ')}</Badge> },
    ...(group.sites.some(({ standby }) => standby !== undefined) ? [pairColumn] : []),
    { head: 'Last contact', cell: ({ lastContactMs: ms }) => ms !== undefined && <Ago ms={ms} /> },
    { head: 'Clock', cell: ({ clockSkewMs: ms }) => ms !== undefined && printSkew(ms) },
    {
      head: 'Bandwidth',
      cell: (site) => site.name !== group.self && <Bandwidth site={site} self={group.self} />,
    },
    {
      head: 'Actions',
      isHeadHidden: true,
      right: true,
      cell: (site) => <ActionMenu of={`site ${site.name}`} actions={actionsOn(site, group)} />,
    },
  ];
  return (
    <Section
      title="Group"
      description={`Sites and access keys are managed at the group’s home, site ${group.home}.`}
      actions={
        <Group gap="xs">
          <ProtectButton group={group} />
          <InviteButton group={group} />
        </Group>
      }
      isFlush
    >
      <DataTable label="Sites" columns={columns} rows={group.sites} keyOf={({ name }) => name} />
      {group.invitations.map(({ name, expiresAtMs }) => (
        <Group key={name} justify="space-between" px="lg" py="sm" style={{ borderTop: '1px solid var(--line)' }}>
          <Text c="dimmed">
            Site {name} is invited. The invitation expires <Ago ms={expiresAtMs} />.
          </Text>
          <ActionButton
            id={`withdraw:${name}`}
            label="Withdraw"
            look="small"
            needs={{ action: 'admin:removeSite' }}
            // For a name that is also that of a member, the same operation would remove the member.
            applies={!group.sites.some((site) => site.name === name)}
            dialog={(onClose) => (
              <RemoveDialog name={name} isMember={group.sites.some((site) => site.name === name)} onClose={onClose} />
            )}
          />
        </Group>
      ))}
    </Section>
  );
}

function Bandwidth({ site, self }: { readonly site: GroupSiteStatus; readonly self: string }) {
  const [lower, higher] = limitsOf(site, self);
  // Only a site that has answered can have told its limit.
  if (lower === undefined) return site.lastContactMs === undefined ? 'no limit set here' : 'no limit';
  const other = higher && `; ${higher.setBy} allows ${describeBandwidth(higher.bytesPerSecond)}`;
  return <Named detail={`set by ${lower.setBy}${other ?? ''}`}>{describeBandwidth(lower.bytesPerSecond)}</Named>;
}

function actionsOn(site: GroupSiteStatus, group: GroupStatus): Action[] {
  const { name } = site;
  const [isSelf, isAtHome] = [name === group.self, group.self === group.home];
  return [
    {
      id: `take-over:${name}`,
      label: 'Take over from this site',
      needs: { action: 'admin:failOver', administrator: true },
      applies: !isSelf,
      dialog: (onClose) => <SiteFailoverDialog from={name} onClose={onClose} />,
    },
    {
      id: `limit:${name}`,
      label: 'Limit the bandwidth',
      needs: { action: 'admin:limitSite' },
      applies: !isSelf,
      dialog: (onClose) => <LimitDialog site={site} onClose={onClose} />,
    },
    {
      id: `stop-protecting:${name}`,
      label: 'End the protected pair',
      needs: { action: 'admin:protectSites' },
      applies: isAtHome && site.standby !== undefined,
      dialog: (onClose) => <StopProtectingDialog site={site} onClose={onClose} />,
    },
    {
      id: `remove:${name}`,
      label: 'Remove from the group',
      needs: { action: 'admin:removeSite' },
      applies: !isSelf && isAtHome,
      dialog: (onClose) => <RemoveDialog name={name} isMember onClose={onClose} />,
    },
    {
      id: `leave:${name}`,
      label: 'Leave the group',
      needs: { action: 'admin:leaveGroup' },
      applies: isSelf && (!isAtHome || group.sites.length === 1),
      dialog: (onClose) => <LeaveDialog self={group.self} onClose={onClose} />,
    },
  ];
}

function LimitDialog({ site, onClose }: { readonly site: GroupSiteStatus } & Closable) {
  const { name, limitBytesPerSecond, peerLimitBytesPerSecond: peerLimit } = site;
  const [rate, setRate] = useState<number | string>(limitBytesPerSecond === undefined ? '' : limitBytesPerSecond / MiB);
  const bytesPerSecond = Math.round(Number(rate) * MiB);
  const isValid = rate === '' || (bytesPerSecond >= KiB && bytesPerSecond <= 2 ** 40);
  const argument = Number.isInteger(rate) ? `${rate}MiB` : bytesPerSecond;
  return (
    <ActionDialog
      title={`Limit the bandwidth to site ${name}`}
      label="Save"
      command={sh`copyset site limit ${name} ${rate === '' ? 'off' : argument}`}
      isDisabled={!isValid}
      run={() => callAdmin('limitSite', { name, ...(rate !== '' && { bytesPerSecond }) })}
      onClose={onClose}
    >
      <NumberInput
        label="MiB per second"
        description="The limit applies to each direction. Leave it empty to set none here."
        value={rate}
        onChange={setRate}
        error={!isValid && 'Enter a number from 0.001 to 1,048,576.'}
        allowNegative={false}
        hideControls
        data-autofocus
      />
      {peerLimit !== undefined && (
        <Notice>
          Site {name} allows {describeBandwidth(peerLimit)}. The lower limit applies, and only that site can raise its
          own.
        </Notice>
      )}
    </ActionDialog>
  );
}

function RemoveDialog({ name, isMember, onClose }: { readonly name: string; readonly isMember: boolean } & Closable) {
  const showUnconfirmed = useUnconfirmed();
  return (
    <ActionDialog
      title={isMember ? `Remove site ${name}` : `Withdraw the invitation for site ${name}`}
      label={isMember ? 'Remove' : 'Withdraw'}
      command={sh`copyset site rm ${name}`}
      confirmName={isMember ? name : undefined}
      run={({ force }) => callAdmin('removeSite', { name, force }).catch(showUnconfirmed)}
      onClose={onClose}
    >
      {isMember && (
        <Text>
          All buckets drop the site, and nothing is deleted. Its copies become read-only when it hears of that. It keeps
          its targets and edges, and still knows the root key and the access keys.
        </Text>
      )}
    </ActionDialog>
  );
}

function LeaveDialog({ self, onClose }: { readonly self: string } & Closable) {
  const showResult = useShowResult();
  const run = async ({ force }: { readonly force: boolean }) => {
    const { home, isHomeInformed } = await callAdmin('leaveGroup', { force });
    const advice = `Site ${home} did not answer. On its Sites page, remove site ${self} from the group.`;
    if (!isHomeInformed)
      showResult({ title: 'This site has left its group', body: <Notice tone="warn">{advice}</Notice> });
  };
  return (
    <ActionDialog
      title="Leave the group"
      label="Leave"
      command="copyset site leave"
      confirmName={self}
      run={run}
      onClose={onClose}
    >
      <Text>This site keeps its buckets and keys, but its copies of replicated buckets become read-only.</Text>
    </ActionDialog>
  );
}
