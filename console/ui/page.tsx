/** The parts that give all pages the same layout. */
import { Box, Group, Stack, Text, Title } from '@mantine/core';
import { type ReactNode, useId } from 'react';
import { useStatus } from '../api/admin.ts';

type Heading = {
  readonly title: string;
  readonly description?: ReactNode;
  /** Buttons at the right of the title. */
  readonly actions?: ReactNode;
  readonly children?: ReactNode;
};

/** A page with its title. `above` is for breadcrumbs. */
export function Page({ title, description, actions, above, children }: Heading & { readonly above?: ReactNode }) {
  return (
    <Stack gap="lg">
      <TabTitle title={title} />
      <Group justify="space-between" align="flex-end">
        <Stack gap={4} miw={0}>
          {above}
          <Title order={1} style={{ overflowWrap: 'anywhere' }}>
            {title}
          </Title>
          {description && <Text c="dimmed">{description}</Text>}
        </Stack>
        {actions && <Group gap="xs">{actions}</Group>}
      </Group>
      {children}
    </Stack>
  );
}

/** The site comes first, because a narrow tab shows only the start of its title. */
function TabTitle({ title }: Pick<Heading, 'title'>) {
  const site = useStatus().data?.group?.self;
  return <title>{[site, title, 'Copyset'].filter(Boolean).join(' · ')}</title>;
}

/** A card with a title. Tests find it as the region with that name. With `isFlush`, a table reaches its edges. */
export function Section({ title, description, actions, isFlush, children }: Heading & { readonly isFlush?: boolean }) {
  const id = useId();
  return (
    <section className="card" aria-labelledby={id}>
      <Group justify="space-between" align="flex-start" p="lg" pb={isFlush ? 'xs' : 'md'}>
        <Box flex={1} miw="12rem">
          <Title order={2} id={id}>
            {title}
          </Title>
          {description && <Text c="dimmed">{description}</Text>}
        </Box>
        {actions && <Group gap="xs">{actions}</Group>}
      </Group>
      {isFlush ? (
        children
      ) : (
        <Stack px="lg" pb="lg">
          {children}
        </Stack>
      )}
    </section>
  );
}
