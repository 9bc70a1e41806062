/** The list of access keys. */

import { Box } from '@mantine/core';
import { KeyRound } from 'lucide-react';
import type { AccessKeyStatus } from '../../../src/contracts/admin/contract.ts';
import { useAdmin } from '../../api/admin.ts';
import { useSession } from '../../api/session.ts';
import { type Action, ActionButton, ActionMenu, useParameter } from '../../ui/actions.tsx';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { SearchInput } from '../../ui/search-input.tsx';
import { PolicyLink, StateBadge } from './cells.tsx';
import { CreateDialog, DeleteDialog, PolicyDialog, SwitchDialog } from './key-dialogs.tsx';
import { Limits, limitAction } from './limits.tsx';

const maxShown = 100;

/** `isAtHome` is false at a site that is not the home of its group. */
type Props = { readonly isAtHome: boolean };
type ListProps = Props & { readonly keys: readonly AccessKeyStatus[] };

export function Keys({ isAtHome }: Props) {
  const list = useAdmin('listKeys', {}, { everyMs: 5000 });
  const create = (
    <ActionButton
      id="create-key"
      label="Create a key"
      look="filled"
      needs={{ action: 'admin:createKey' }}
      applies={isAtHome}
      dialog={(onClose) => <CreateDialog onClose={onClose} />}
    />
  );
  return (
    <Section
      title="Access keys"
      description="For programs and scripts. A change applies to the next request."
      actions={create}
      isFlush
    >
      <Loaded query={list}>
        {(keys) =>
          keys.length > 0 ? (
            <KeyTable keys={keys} isAtHome={isAtHome} />
          ) : (
            <Empty icon={KeyRound} title="There is only the root key">
              The root key may do everything. Give each team or job a key of its own, which may do only what it needs.
            </Empty>
          )
        }
      </Loaded>
    </Section>
  );
}

function KeyTable({ keys, isAtHome }: ListProps) {
  const [search, setSearch] = useParameter('search');
  const session = useSession();
  const byId = new Map(keys.map((key) => [key.accessKeyId, key]));
  const ancestorsOf = ({ parent = '' }: AccessKeyStatus): AccessKeyStatus[] => {
    const above = byId.get(parent);
    return above === undefined ? [] : [above, ...ancestorsOf(above)];
  };
  const menu = (key: AccessKeyStatus) => {
    // Other users may change only the keys that were created under their own.
    if (!session.isAdministrator && !ancestorsOf(key).some(({ name }) => name === session.name)) return null;
    const below = () => keys.filter((other) => ancestorsOf(other).includes(key));
    return <ActionMenu of={`key ${key.name}`} actions={actionsOn(key, isAtHome, below)} />;
  };
  const columns: readonly Column<AccessKeyStatus>[] = [
    {
      head: 'Name',
      cell: (key) => <Named detail={key.parent && `limited by ${byId.get(key.parent)?.name}`}>{key.name}</Named>,
    },
    { head: 'Access key id', cell: ({ accessKeyId }) => <code className="inline-code">{accessKeyId}</code> },
    {
      head: 'Permissions',
      cell: ({ accessKeyId, name, policy }) => <PolicyLink id={accessKeyId} name={name} policy={policy} />,
    },
    { head: 'Limits', cell: (key) => key.parent === undefined && <Limits limits={key.limits} /> },
    { head: 'State', cell: (key) => <StateBadge {...key} /> },
    { head: 'Created', cell: ({ createdAtMs }) => <Ago ms={createdAtMs} /> },
    { head: 'Actions', isHeadHidden: true, right: true, cell: menu },
  ];
  const found = keys
    .filter(({ name, accessKeyId }) => `${name} ${accessKeyId}`.toLowerCase().includes(search.toLowerCase()))
    .toSorted((left, right) => left.name.localeCompare(right.name));
  return (
    <>
      {(keys.length > 10 || search !== '') && (
        <SearchInput
          aria-label="Find a key"
          placeholder="Find a key by its name or id"
          value={search}
          onChange={setSearch}
          maw="22rem"
          mx="lg"
        />
      )}
      <DataTable
        label="Access keys"
        columns={columns}
        rows={found.slice(0, maxShown)}
        keyOf={(key) => key.accessKeyId}
      />
      {(found.length === 0 || found.length > maxShown) && (
        <Box c="dimmed" p="lg">
          {found.length === 0
            ? 'No key matches the search.'
            : `These are ${maxShown} of ${found.length} keys. Search for the others.`}
        </Box>
      )}
    </>
  );
}

function actionsOn(key: AccessKeyStatus, isAtHome: boolean, below: () => readonly AccessKeyStatus[]): Action[] {
  const { accessKeyId: id, state, isDisabledOnlyHere } = key;
  return [
    {
      id: `edit-key:${id}`,
      label: 'Change the policy',
      needs: { action: 'admin:setKey' },
      applies: isAtHome,
      dialog: (onClose) => <PolicyDialog accessKey={key} onClose={onClose} />,
    },
    ...[false, true].map(
      (enabled): Action => ({
        id: `${enabled ? 'enable' : 'disable'}-key:${id}`,
        label: enabled ? 'Enable' : 'Disable',
        needs: { action: 'admin:setKey' },
        applies: enabled ? state === 'disabled' && (isAtHome || isDisabledOnlyHere === true) : state === 'active',
        dialog: (onClose) => <SwitchDialog accessKey={key} enabled={enabled} onClose={onClose} />,
      }),
    ),
    limitAction(key, { id: `limit-key:${id}`, applies: isAtHome && key.parent === undefined }),
    {
      id: `delete-key:${id}`,
      label: 'Delete',
      needs: { action: 'admin:removeKey' },
      dialog: (onClose) => <DeleteDialog accessKey={key} below={below()} onClose={onClose} />,
    },
  ];
}
