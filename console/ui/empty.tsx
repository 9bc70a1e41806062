import { Box, Stack, Text } from '@mantine/core';
import type { LucideIcon } from 'lucide-react';
import type { ReactNode } from 'react';
import { Command } from './command.tsx';
import { Prose } from './prose.tsx';

type Props = {
  readonly icon: LucideIcon;
  readonly title: string;
  /** The next step, in a sentence or two. */
  readonly children?: ReactNode;
  readonly command?: string | undefined;
  readonly action?: ReactNode;
};

/** Stands in for a list that has no entries, and explains the next step. */
export function Empty({ icon: Icon, title, children, command, action }: Props) {
  return (
    <Stack align="center" ta="center" gap="xs" maw="36rem" mx="auto" px="lg" py={40}>
      <div className="symbol" data-tone="neutral">
        <Icon size={22} aria-hidden />
      </div>
      <Text size="lg" fw={600}>
        {title}
      </Text>
      {children && <Text c="dimmed">{typeof children === 'string' ? <Prose>{children}</Prose> : children}</Text>}
      {action && <Box mt="xs">{action}</Box>}
      {command && (
        <Box mt="xs" maw="100%">
          <Command>{command}</Command>
        </Box>
      )}
    </Stack>
  );
}
