/** Deletes an empty bucket, or a fork with its objects. */
import { Text } from '@mantine/core';
import type { ComponentProps } from 'react';
import { useLocation } from 'wouter';
import { CopysetError } from '../../../src/base/errors.ts';
import { sh } from '../../../src/base/shell.ts';
import { callAdmin, streamAdmin } from '../../api/admin.ts';
import { s3 } from '../../api/s3.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { type BucketProps, Setting } from './setting.tsx';

export function DeleteBucket({ bucket }: BucketProps) {
  const [inS3, asAdmin] = [useCan('s3:DeleteBucket', { bucket }), useCan('admin:removeBucket', { bucket })];
  if (!inS3 && !asAdmin) return null;
  const url = `s3://${bucket}`;
  return (
    <Deletion
      bucket={bucket}
      description="Removes the bucket with all its settings."
      condition="Only an empty bucket can be deleted."
      command={inS3 ? sh`copyset rb ${url}` : sh`copyset bucket rm ${bucket}`}
      run={() => (inS3 ? s3('DELETE', { bucket }) : callAdmin('removeBucket', { bucket }))}
    >
      The bucket must be empty, including its old versions.{' '}
      <code className="inline-code">{sh`copyset rm -r --versions ${url}`}</code> shows what is left.
    </Deletion>
  );
}

export function DeleteFork({ bucket }: BucketProps) {
  if (!useCan('admin:removeFork', { bucket })) return null;
  const run = async ({ force }: { readonly force: boolean }) => {
    for await (const { error, errorCode = 'conflict' } of streamAdmin('removeFork', { bucket, force }))
      if (error !== undefined) throw new CopysetError(errorCode, error);
  };
  return (
    <Deletion
      bucket={bucket}
      description="Removes the fork with its objects."
      condition="This fork can only be deleted as a whole."
      command={sh`copyset bucket rm ${bucket}`}
      run={run}
    >
      All objects of this fork are deleted with it. Its source and other forks keep theirs.
    </Deletion>
  );
}

type DeletionProps = BucketProps &
  Readonly<Record<'description' | 'condition' | 'command', string>> &
  Pick<ComponentProps<typeof ActionDialog>, 'run' | 'children'>;

/** The row of the settings. `children` are the text of its dialog. */
function Deletion({ bucket, description, condition, command, run, children }: DeletionProps) {
  const [, navigate] = useLocation();
  const edit = (onClose: () => void) => (
    <ActionDialog
      title={`Delete ${bucket}`}
      label="Delete"
      confirmName={bucket}
      run={(options) => run(options).then(() => navigate('/objects'))}
      {...{ command, onClose }}
    >
      <Text>{children}</Text>
    </ActionDialog>
  );
  return (
    <Setting title="Delete bucket" description={description} label="Delete" edit={edit}>
      <Text>{condition}</Text>
    </Setting>
  );
}
