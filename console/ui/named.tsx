import { Text } from '@mantine/core';
import type { ReactNode } from 'react';

/** The first cell of a row: a name, with a detail in small print below it. */
export function Named({ children, detail }: { readonly children: ReactNode; readonly detail?: ReactNode }) {
  return (
    <div style={{ minWidth: 0, overflowWrap: 'break-word' }}>
      <Text component="div" fw={500}>
        {children}
      </Text>
      {detail && (
        <Text component="div" size="xs" c="dimmed">
          {detail}
        </Text>
      )}
    </div>
  );
}
