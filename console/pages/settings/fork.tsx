/** Where a fork came from, and its removal. */

import { Text } from '@mantine/core';
import { useLocation } from 'wouter';
import { CopysetError } from '../../../src/base/errors.ts';
import { sh } from '../../../src/base/shell.ts';
import { describeFork } from '../../../src/clients/terminal/describe-fork.ts';
import type { ForkStatus } from '../../../src/contracts/admin/fork-service.ts';
import { streamAdmin } from '../../api/admin.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { type BucketProps, Setting } from './setting.tsx';

export function ForkOrigin({ fork }: { readonly fork: ForkStatus }) {
  return (
    <Setting title="Fork" description="It began with the objects that its source had at one moment." edit={false}>
      <div>
        <Text>A {describeFork(fork)}</Text>
        <Text c="dimmed">
          {fork.atMs === undefined
            ? 'It is being filled or removed, so nobody can read it.'
            : `Its moment is ${new Date(fork.atMs).toLocaleString()}.`}
        </Text>
      </div>
    </Setting>
  );
}

export function DeleteFork({ bucket }: BucketProps) {
  const [, navigate] = useLocation();
  if (!useCan('admin:removeFork', { bucket })) return null;
  const run = async ({ force }: { readonly force: boolean }) => {
    for await (const { error, errorCode = 'conflict' } of streamAdmin('removeFork', { bucket, force }))
      if (error !== undefined) throw new CopysetError(errorCode, error);
    navigate('/objects');
  };
  const edit = (onClose: () => void) => (
    <ActionDialog
      title={`Delete ${bucket}`}
      label="Delete"
      confirmName={bucket}
      command={sh`copyset bucket rm ${bucket}`}
      {...{ run, onClose }}
    >
      <Text>All objects of this fork are deleted with it. Its source and other forks keep theirs.</Text>
    </ActionDialog>
  );
  return (
    <Setting title="Delete bucket" description="Removes the fork with its objects." label="Delete" edit={edit}>
      <Text>This fork can only be deleted as a whole.</Text>
    </Setting>
  );
}
