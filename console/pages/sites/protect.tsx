/** Makes two sites a protected pair, and ends that. */

import { Checkbox, Stack, Text } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import type { GroupSiteStatus, GroupStatus } from '../../../src/contracts/admin/group-service.ts';
import { callAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { ListNotice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';
import { SilentSites } from './situation.tsx';

type Closable = { readonly onClose: () => void };

export function ProtectButton({ group }: { readonly group: GroupStatus }) {
  const unpaired = group.sites.filter(({ standby }) => standby === undefined).map(({ name }) => name);
  return (
    <ActionButton
      id="protect"
      label="Protect a pair"
      needs={{ action: 'admin:protectSites' }}
      applies={group.self === group.home && unpaired.length >= 2}
      dialog={(onClose) => <ProtectDialog unpaired={unpaired} onClose={onClose} />}
    />
  );
}

function ProtectDialog({ unpaired, onClose }: { readonly unpaired: readonly string[] } & Closable) {
  const [choices] = useState(unpaired);
  const [sites, setSites] = useState(choices.length === 2 ? [...choices] : []);
  const [one = 'SITE', other = 'SITE'] = sites;
  const showResult = useShowResult();
  const run = async () => {
    const { problems } = await callAdmin('protectSites', { sites });
    const body = <ListNotice tone="warn" title="The setting is stored. Now solve these problems." items={problems} />;
    if (problems.length > 0) showResult({ title: `Sites ${one} and ${other} are a pair, with problems`, body });
  };
  return (
    <ActionDialog
      title="Protect a pair of sites"
      label="Protect"
      command={sh`copyset site protect ${one} ${other}`}
      isDisabled={sites.length !== 2}
      run={run}
      onClose={onClose}
    >
      <Text>
        A write is acknowledged when both sites have it. One site is active, and if it is lost, the other takes over by
        itself. Existing buckets are copied first.
      </Text>
      <Checkbox.Group label="The two sites" value={sites} onChange={setSites}>
        <Stack gap="xs" mt="xs">
          {choices.map((name) => (
            <Checkbox key={name} value={name} label={name} />
          ))}
        </Stack>
      </Checkbox.Group>
      <SilentSites among={sites} consequence="The pair protects nothing until both sites answer." />
      <Text c="dimmed">
        Both sites need the same option <code className="inline-code">arbiter</code>, and the same encryption keys.
      </Text>
    </ActionDialog>
  );
}

export function StopProtectingDialog({
  site: { name, standby },
  onClose,
}: { readonly site: GroupSiteStatus } & Closable) {
  // The site loses its partner while the dialog is still open.
  const [partner] = useState(standby ?? '');
  return (
    <ActionDialog
      title={`End the pair of sites ${name} and ${partner}`}
      label="End the pair"
      command={sh`copyset site protect ${name} ${partner} --stop`}
      run={({ force }) => callAdmin('protectSites', { sites: [name, partner], stop: true, force })}
      onClose={onClose}
    >
      <Text>
        Buckets keep the standby that they have. Neither site passes a load balancer’s check for the active site.
      </Text>
    </ActionDialog>
  );
}
