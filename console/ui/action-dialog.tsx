import { Button, Group, Modal, Stack, Text, TextInput } from '@mantine/core';
import { useMutation } from '@tanstack/react-query';
import { type ReactNode, type SubmitEvent, useEffect, useState } from 'react';
import { refresh } from '../api/query-client.ts';
import { Command } from './command.tsx';
import { ErrorNotice } from './notice.tsx';

type Props = {
  readonly title: string;
  /** The text of the button that runs the action, such as `Drain`. */
  readonly label: string;
  /** The command that does the same. */
  readonly command: string;
  /** Marks the action as destructive: the user must type this name first. */
  readonly confirmName?: string | undefined;
  readonly isDisabled?: boolean | undefined;
  readonly isWide?: boolean;
  /** If this succeeds, the page's data is loaded again and the dialog closes. Otherwise the dialog shows the error. */
  readonly run: () => Promise<unknown>;
  readonly onClose: () => void;
  readonly children?: ReactNode;
};

/** A dialog that asks before an action. It is open for as long as it is rendered. */
export function ActionDialog({
  title,
  label,
  command,
  confirmName,
  isDisabled,
  isWide,
  run,
  onClose,
  children,
}: Props) {
  const [typed, setTyped] = useState('');
  const action = useMutation({ mutationFn: run, gcTime: 0, onSettled: () => void refresh() });
  const isDestructive = confirmName !== undefined;
  const isReady = !isDisabled && (!isDestructive || typed === confirmName);
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    event.stopPropagation();
    if (isReady && !action.isPending) action.mutate(undefined, { onSuccess: onClose });
  };
  return (
    <Dialog title={title} onClose={onClose} isWide={isWide}>
      <form onSubmit={submit}>
        <Stack>
          {children}
          {isDestructive && (
            <TextInput
              label={
                <>
                  Type <code className="inline-code">{confirmName}</code> to confirm
                </>
              }
              value={typed}
              onChange={(event) => setTyped(event.currentTarget.value)}
              autoComplete="off"
            />
          )}
          <Stack gap={4}>
            <Text size="xs" c="dimmed">
              The same on the command line
            </Text>
            <Command>{command}</Command>
          </Stack>
          <ErrorNotice error={action.error} />
          <Group justify="flex-end" gap="xs">
            <Button variant="default" onClick={onClose}>
              Cancel
            </Button>
            <Button
              type="submit"
              color={isDestructive ? 'red' : 'brand'}
              disabled={!isReady}
              loading={action.isPending}
            >
              {label}
            </Button>
          </Group>
        </Stack>
      </form>
    </Dialog>
  );
}

/** A dialog without an action, for instance for a result. It returns the focus to the button that opened it. */
export function Dialog({
  title,
  onClose,
  isWide,
  children,
}: Pick<Props, 'title' | 'onClose' | 'children'> & { readonly isWide?: boolean | undefined }) {
  const [opener] = useState(() => document.activeElement as HTMLElement | null);
  useEffect(() => () => opener?.focus(), [opener]);
  return (
    <Modal
      opened
      title={title}
      onClose={onClose}
      size={isWide ? '52rem' : '34rem'}
      padding="lg"
      closeOnClickOutside={false}
    >
      {children}
    </Modal>
  );
}
