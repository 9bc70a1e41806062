import { SimpleGrid, Text } from '@mantine/core';
import type { ReactNode } from 'react';

type Figure = { readonly name: string; readonly value: ReactNode; readonly detail?: ReactNode };

/** A row of cards with one important value each. */
export function Figures({ figures }: { readonly figures: readonly Figure[] }) {
  return (
    <SimpleGrid cols={{ base: 1, xs: 2, md: figures.length }}>
      {figures.map(({ name, value, detail }) => (
        <div key={name} className="card" style={{ padding: '1rem 1.25rem' }}>
          <Text c="dimmed">{name}</Text>
          <Text component="div" size="xl" fw={600}>
            {value}
          </Text>
          <Text component="div" size="xs" c="dimmed">
            {detail}
          </Text>
        </div>
      ))}
    </SimpleGrid>
  );
}
