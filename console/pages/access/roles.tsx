/** The roles, which people and pods use through temporary credentials. */
import { Text } from '@mantine/core';
import { Users } from 'lucide-react';
import { sh } from '../../../src/base/shell.ts';
import { describeMembers } from '../../../src/clients/terminal/describe-role.ts';
import type { RoleStatus } from '../../../src/contracts/admin/role-service.ts';
import { callAdmin, useAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { type Action, ActionButton, ActionMenu } from '../../ui/actions.tsx';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { PolicyLink, StateBadge } from './cells.tsx';
import { Limits, limitAction } from './limits.tsx';
import { RoleDialog } from './role-dialog.tsx';
import { useUnconfirmed } from './unconfirmed.tsx';

export function Roles({ isAtHome }: { readonly isAtHome: boolean }) {
  const showUnconfirmed = useUnconfirmed();
  const list = useAdmin('listRoles', {}, { everyMs: 5000 });
  const columns: readonly Column<RoleStatus>[] = [
    { head: 'Name', cell: ({ name, arn }) => <Named detail={arn}>{name}</Named> },
    {
      head: 'For',
      cell: (role) => (
        <Named detail={role.issuer}>
          <Text style={{ overflowWrap: 'anywhere' }}>{describeMembers(role)}</Text>
        </Named>
      ),
    },
    { head: 'Permissions', cell: ({ name, policy }) => <PolicyLink id={`role:${name}`} name={name} policy={policy} /> },
    { head: 'Limits', cell: ({ limits }) => <Limits limits={limits} /> },
    { head: 'State', cell: (role) => <StateBadge {...role} /> },
    {
      head: 'Actions',
      isHeadHidden: true,
      right: true,
      cell: (role) => <ActionMenu of={`role ${role.name}`} actions={actionsOn(role, isAtHome, showUnconfirmed)} />,
    },
  ];
  const create = (
    <ActionButton
      id="create-role"
      label="Create a role"
      needs={{ action: 'admin:createRole', administrator: true }}
      applies={isAtHome}
      dialog={(onClose) => <RoleDialog onClose={onClose} />}
    />
  );
  return (
    <Section
      title="Roles"
      description="For single sign-on and for pods, which need no stored secret."
      actions={create}
      isFlush
    >
      <Loaded query={list}>
        {(roles) =>
          roles.length > 0 ? (
            <DataTable label="Roles" columns={columns} rows={roles} keyOf={({ name }) => name} />
          ) : (
            <Empty icon={Users} title="There are no roles">
              {'To let people sign in with your OpenID provider, set `oidc-issuer` and `oidc-client-id` in the ' +
                'configuration. Then create a role for each of its groups.'}
            </Empty>
          )
        }
      </Loaded>
    </Section>
  );
}

function actionsOn(role: RoleStatus, isAtHome: boolean, onError: (error: unknown) => void): Action[] {
  const { name, state, isDisabledOnlyHere } = role;
  const needs = { action: 'admin:setRole', administrator: true } as const;
  const simple = [
    {
      label: 'Disable',
      applies: state === 'active',
      command: sh`copyset role set ${name} --disable`,
      run: () => callAdmin('setRole', { name, enabled: false }),
      text: 'All sessions of this role end, and nobody can assume it until you enable it.',
    },
    {
      label: 'Enable',
      applies: state === 'disabled' && (isAtHome || isDisabledOnlyHere === true),
      command: sh`copyset role set ${name} --enable`,
      run: () => callAdmin('setRole', { name, enabled: true }),
      text: 'The role can be assumed again. Its earlier sessions stay ended.',
    },
    {
      label: 'Sign out',
      applies: isAtHome,
      command: sh`copyset role set ${name} --end-sessions`,
      run: () => callAdmin('setRole', { name, endSessions: true }),
      confirmName: name,
      text: 'All sessions and temporary credentials of this role end. Its members can sign in again.',
    },
    {
      label: 'Delete',
      applies: true,
      command: sh`copyset role rm ${name}`,
      run: () => callAdmin('removeRole', { name }),
      confirmName: name,
      text: 'All sessions and temporary credentials of this role end, and nobody can assume it any more.',
    },
  ];
  return [
    {
      id: `change-role:${name}`,
      label: 'Change',
      needs,
      applies: isAtHome,
      dialog: (onClose) => <RoleDialog before={role} onClose={onClose} />,
    },
    limitAction(role, { id: `limit-role:${name}`, applies: isAtHome }),
    ...simple.map(
      ({ applies, text, run, ...action }): Action => ({
        id: `${action.label.toLowerCase().replace(' ', '-')}-role:${name}`,
        label: action.label,
        needs,
        applies,
        dialog: (onClose) => (
          <ActionDialog
            title={`${action.label} the role ${name}`}
            {...action}
            run={() => run().catch(onError)}
            onClose={onClose}
          >
            <Text>{text}</Text>
          </ActionDialog>
        ),
      }),
    ),
  ];
}
