import { Group } from '@mantine/core';
import { type StoredRepository, traitsOf } from '../../../src/contracts/hub/browse.ts';
import { Badge, type Tone } from '../../ui/state.tsx';

const tones: Readonly<Record<string, Tone>> = { mirror: 'accent', private: 'warn', gated: 'warn' };

export function Traits({ repository }: { readonly repository: StoredRepository }) {
  return (
    <Group gap={4} wrap="nowrap">
      {traitsOf(repository).map((trait) => (
        <Badge key={trait} tone={tones[trait] ?? 'neutral'}>
          {trait}
        </Badge>
      ))}
    </Group>
  );
}
