import { Button, Checkbox, Group, Modal, Stack, Text, TextInput } from '@mantine/core';
import { type ReactNode, type SubmitEvent, useEffect, useState } from 'react';
import { useChange } from '../api/change.ts';
import { refresh } from '../api/query-client.ts';
import { NeedsForce } from '../api/request.ts';
import { Command } from './command.tsx';
import { ErrorNotice, ListNotice } from './notice.tsx';

type Props = {
  readonly title: string;
  /** The text of the button that runs the action, such as `Drain`. */
  readonly label: string;
  /** The command that does the same, if there is one. */
  readonly command?: string;
  /** Marks the action as destructive: the user must type this name first. */
  readonly confirmName?: string | undefined;
  readonly isDisabled?: boolean | undefined;
  readonly isWide?: boolean;
  /**
   * If this succeeds, the page's data is loaded again and the dialog closes. Otherwise the dialog shows the error. If
   * the server needs force, the dialog shows the losses, and `force` is true once the user has accepted them.
   */
  readonly run: (options: { readonly force: boolean }) => Promise<unknown>;
  readonly onClose: () => void;
  readonly children?: ReactNode;
};

type Refusal = {
  readonly command: string | undefined;
  readonly losses: readonly string[];
  readonly isAccepted: boolean;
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
  const [lastRefusal, setRefusal] = useState<Refusal>();
  // The losses are those of one command. If the user changes the form, the server must be asked again without force.
  const refusal = lastRefusal?.command === command ? lastRefusal : undefined;
  const action = useChange(async (force: boolean) => {
    try {
      await run({ force });
    } finally {
      void refresh();
    }
  });
  const isDestructive = confirmName !== undefined;
  const isReady = !isDisabled && (!isDestructive || typed === confirmName) && refusal?.isAccepted !== false;
  const onError = (error: Error) => {
    if (error instanceof NeedsForce) setRefusal({ command, losses: error.losses, isAccepted: false });
  };
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    event.stopPropagation();
    if (isReady) action.start(refusal !== undefined, { onSuccess: onClose, onError });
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
          {refusal && <Losses refusal={refusal} onChange={setRefusal} />}
          {command !== undefined && <SameCommand line={refusal ? `${command} --force` : command} />}
          {!(action.error instanceof NeedsForce) && <ErrorNotice error={action.error} />}
          <Group justify="flex-end" gap="xs">
            <Button variant="default" onClick={onClose}>
              Cancel
            </Button>
            <Button
              type="submit"
              color={isDestructive || refusal ? 'red' : 'brand'}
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

function Losses({ refusal, onChange }: { readonly refusal: Refusal; readonly onChange: (refusal: Refusal) => void }) {
  return (
    <>
      <div role="alert">
        <ListNotice tone="warn" title="Nothing has changed, because this weakens a guarantee." items={refusal.losses} />
      </div>
      <Checkbox
        label="I accept this"
        checked={refusal.isAccepted}
        onChange={({ target }) => onChange({ ...refusal, isAccepted: target.checked })}
      />
    </>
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

function SameCommand({ line }: { readonly line: string }) {
  return (
    <Stack gap={4}>
      <Text size="xs" c="dimmed">
        The same on the command line
      </Text>
      <Command>{line}</Command>
    </Stack>
  );
}
