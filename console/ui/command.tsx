import { ActionIcon } from '@mantine/core';
import { useClipboard } from '@mantine/hooks';
import { Check, Copy } from 'lucide-react';

/** A command, a link or a secret, with a button that copies it. */
export function Command({ children, label = 'command' }: { readonly children: string; readonly label?: string }) {
  const { copy, copied } = useClipboard();
  const name = copied ? 'Copied' : `Copy the ${label}`;
  return (
    <div className="command">
      <code>{children}</code>
      <ActionIcon
        variant="subtle"
        color="gray"
        c="dimmed"
        aria-label={name}
        title={name}
        onClick={() => copy(children)}
      >
        {copied ? <Check size={15} /> : <Copy size={15} />}
      </ActionIcon>
    </div>
  );
}
