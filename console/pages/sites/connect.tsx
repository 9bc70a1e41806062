/** Connects two sites: one creates an invitation, and the other one uses it. */

import { Text, Textarea, TextInput } from '@mantine/core';
import { useInputState } from '@mantine/hooks';
import { sh } from '../../../src/base/shell.ts';
import type { GroupStatus, SiteInvitation } from '../../../src/contracts/admin/group-service.ts';
import { callAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { Command } from '../../ui/command.tsx';
import { Ago } from '../../ui/data.tsx';
import { Notice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';

type InGroup = { readonly group: GroupStatus | undefined };
type Closable = { readonly onClose: () => void };

export function InviteButton({ group }: InGroup) {
  return (
    <ActionButton
      id="invite"
      label="Invite a site"
      look={group === undefined ? 'filled' : 'default'}
      needs={{ action: 'admin:inviteSite', administrator: true }}
      applies={group?.self === group?.home}
      dialog={(onClose) => <InviteDialog group={group} onClose={onClose} />}
    />
  );
}

function InviteDialog({ group, onClose }: InGroup & Closable) {
  const [name, setName] = useInputState('');
  const [as, setAs] = useInputState('');
  const showResult = useShowResult();
  const replace = group?.sites.some((site) => site.name === name && name !== group.self) === true;
  const run = async ({ force }: { readonly force: boolean }) => {
    const invited = await callAdmin('inviteSite', { name, replace, force, ...(group === undefined && { as }) });
    showResult({ title: `The invitation for site ${name}`, body: <Invitation {...invited} name={name} /> });
  };
  const flags = group === undefined ? sh` --as ${as || 'NAME'}` : replace ? ' --replace' : '';
  return (
    <ActionDialog
      title="Invite a site"
      label="Create the invitation"
      command={sh`copyset site invite ${name || 'NAME'}` + flags}
      confirmName={replace ? name : undefined}
      isDisabled={name === '' || (group === undefined && as === '')}
      run={run}
      onClose={onClose}
    >
      <TextInput label="Name of the other site" placeholder="west" value={name} onChange={setName} data-autofocus />
      {group === undefined && <TextInput label="Name of this site" placeholder="east" value={as} onChange={setAs} />}
      {replace && <Notice tone="warn">{`The new site takes the place of site ${name} when it joins.`}</Notice>}
      <Text c="dimmed">
        The sites must reach each other at the address in their option <code className="inline-code">site-listen</code>.
      </Text>
    </ActionDialog>
  );
}

function Invitation({ invitation, expiresAtMs, name }: SiteInvitation & { readonly name: string }) {
  return (
    <>
      <Text>
        Run this command at site {name}, or paste it into “Join a group” on its Sites page. It expires{' '}
        <Ago ms={expiresAtMs} />.
      </Text>
      <Command>{sh`copyset site join ${invitation}`}</Command>
      <Notice tone="warn">Keep it secret: whoever uses it first gets the root key and all access keys.</Notice>
    </>
  );
}

export function JoinButton() {
  return (
    <ActionButton
      id="join"
      label="Join a group"
      needs={{ action: 'admin:joinSite', administrator: true }}
      dialog={(onClose) => <JoinDialog onClose={onClose} />}
    />
  );
}

function JoinDialog({ onClose }: Closable) {
  const [pasted, setPasted] = useInputState('');
  const invitation = pasted.replace(/^\s*copyset site join/, '').trim();
  return (
    <ActionDialog
      title="Join a group"
      label="Join"
      command={sh`copyset site join ${invitation || 'INVITATION'}`}
      isDisabled={invitation === ''}
      run={() => callAdmin('joinSite', { invitation })}
      onClose={onClose}
    >
      <Textarea label="Invitation" rows={4} value={pasted} onChange={setPasted} spellCheck={false} data-autofocus />
      <Notice>
        An empty site takes over the root key of the group. Its old root key then no longer works, and you sign in again
        with that of the group.
      </Notice>
    </ActionDialog>
  );
}
