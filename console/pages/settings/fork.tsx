/** Where a fork came from. */

import { Text } from '@mantine/core';
import { describeFork } from '../../../src/clients/terminal/describe-fork.ts';
import type { ForkStatus } from '../../../src/contracts/admin/fork-service.ts';
import { Setting } from './setting.tsx';

export function ForkOrigin({ fork }: { readonly fork: ForkStatus }) {
  return (
    <Setting title="Fork" description="It began with the objects that its source had at one moment." edit={false}>
      <div>
        <Text>A {describeFork(fork)}</Text>
        <Text c="dimmed">
          {fork.atMs === undefined
            ? 'The fork cannot be read while it is being filled or removed.'
            : `Its moment is ${new Date(fork.atMs).toLocaleString()}.`}
        </Text>
      </div>
    </Setting>
  );
}
