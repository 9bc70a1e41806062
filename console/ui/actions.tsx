/** Buttons and menus that open dialogs. The open dialog is part of the URL, so a link can lead to it. */
import { ActionIcon, Button, Menu } from '@mantine/core';
import { Ellipsis } from 'lucide-react';
import { type ReactNode, useCallback, useEffect, useRef } from 'react';
import { navigate, useSearch } from 'wouter/use-browser-location';
import type { Permission } from '../../src/contracts/admin/console-contract.ts';
import type { OperationName } from '../../src/contracts/admin/operations.ts';
import { useCanAll, useSession } from '../api/session.ts';

/** With `administrator`, the user must also be a full administrator. */
type Need = Permission & { readonly action: `admin:${OperationName}` | `s3:${string}`; readonly administrator?: true };

export type Action = {
  /** The value of the URL's parameter `action` while the dialog is open, such as `failover:runs`. */
  readonly id: string;
  readonly label: string;
  readonly needs: Need;
  /** False hides the button. An open dialog stays, because its own action may have changed the state. */
  readonly applies?: boolean | undefined;
  readonly dialog: (onClose: () => void) => ReactNode;
};

/** A parameter of the URL, which is empty if it is missing. */
export function useParameter(name: string): readonly [string, (value: string) => void] {
  return [new URLSearchParams(useSearch()).get(name) ?? '', (value) => setParameter(name, value)];
}

function setParameter(name: string, value: string): void {
  const url = new URL(location.href);
  if (value === '') url.searchParams.delete(name);
  else url.searchParams.set(name, value);
  navigate(url, { replace: true });
}

function useAllowed(actions: readonly Action[]): Action[] {
  const { isAdministrator } = useSession();
  const answers = useCanAll(actions.map(({ needs: { action, bucket, key } }) => ({ action, bucket, key })));
  return actions.filter(({ needs }, at) => answers[at] && (isAdministrator || !needs.administrator));
}

/** The dialog leaves the URL also if it disappears with its row. */
function OpenDialog({ id, dialog }: Action) {
  const close = useCallback(() => {
    if (new URLSearchParams(location.search).get('action') === id) setParameter('action', '');
  }, [id]);
  useEffect(() => close, [close]);
  return dialog(close);
}

type ButtonProps = Action & { readonly look?: 'filled' | 'default' | 'small' };

/** Shows nothing to a user who lacks the permission. */
export function ActionButton({ look = 'default', ...action }: ButtonProps) {
  const [open, setOpen] = useParameter('action');
  if (useAllowed([action]).length === 0) return null;
  return (
    <>
      {action.applies !== false && (
        <Button
          variant={look === 'filled' ? 'filled' : 'default'}
          size={look === 'small' ? 'xs' : 'sm'}
          onClick={() => setOpen(action.id)}
        >
          {action.label}
        </Button>
      )}
      {open === action.id && <OpenDialog {...action} />}
    </>
  );
}

/** The actions on one row. `of` names the row for screen readers. */
export function ActionMenu({ of, actions }: { readonly of: string; readonly actions: readonly Action[] }) {
  const [open, setOpen] = useParameter('action');
  const button = useRef<HTMLButtonElement>(null);
  const allowed = useAllowed(actions);
  const opened = allowed.find(({ id }) => id === open);
  const shown = allowed.filter(({ applies }) => applies !== false);
  const choose = (id: string) => {
    // A dialog returns the focus to where it was, and the menu's item will be gone by then.
    button.current?.focus();
    setOpen(id);
  };
  return (
    <>
      {shown.length > 0 && (
        <Menu position="bottom-end" shadow="md" withInitialFocusPlaceholder={false} returnFocus={open === ''}>
          <Menu.Target>
            <ActionIcon ref={button} variant="subtle" color="gray" c="dimmed" aria-label={`Actions for ${of}`}>
              <Ellipsis size={17} />
            </ActionIcon>
          </Menu.Target>
          <Menu.Dropdown>
            {shown.map(({ id, label }) => (
              <Menu.Item key={id} onClick={() => choose(id)}>
                {label}
              </Menu.Item>
            ))}
          </Menu.Dropdown>
        </Menu>
      )}
      {opened && <OpenDialog key={opened.id} {...opened} />}
    </>
  );
}
