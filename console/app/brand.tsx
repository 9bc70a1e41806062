import { Group, Text } from '@mantine/core';
import logo from './logo.svg';

/** The logo with the name. `place` says which site or node the console belongs to. */
export function Brand({ place }: { readonly place?: string | undefined }) {
  return (
    <Group gap="sm" wrap="nowrap" h={40}>
      <img src={logo} alt="" width={30} height={30} />
      <div>
        <Text size="lg" fw={600} lh={1.2}>
          Copyset
        </Text>
        {place && (
          <Text size="xs" c="dimmed">
            {place}
          </Text>
        )}
      </div>
    </Group>
  );
}
