/** The dialog that restores a bucket, and the buckets whose restore was incomplete. */
import { Group, Text, TextInput } from '@mantine/core';
import { useInputState } from '@mantine/hooks';
import { useQuery } from '@tanstack/react-query';
import { useId } from 'react';
import { sh } from '../../../src/base/shell.ts';
import type { Issue } from '../../../src/contracts/admin/issues.ts';
import { checkBucketName } from '../../../src/contracts/s3/names.ts';
import { callAdmin, streamAdmin } from '../../api/admin.ts';
import { ApiError } from '../../api/request.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { timeOf } from '../../ui/data.tsx';
import { Notice } from '../../ui/notice.tsx';
import { type SnapshotProps, shortId } from './dialogs.tsx';

const maxListed = 8;

export function RestoreDialog({ snapshot, url, job, onClose }: SnapshotProps & { readonly url: string }) {
  const [bucket, setBucket] = useInputState('');
  const [prefix, setPrefix] = useInputState('');
  const [into, setInto] = useInputState('');
  const input = { snapshot: snapshot.id, bucket, prefix, into: into || undefined };
  const command = [
    sh`copyset backup restore ${url} ${`s3://${bucket || 'BUCKET'}/${prefix}`} --at ${shortId(snapshot)}`,
    into && sh`--into ${into}`,
  ];
  const run = async () => {
    for (const name of [bucket, into || bucket]) checkBucketName(name);
    await job.start((signal) => streamAdmin('restoreBackup', input, signal)).catch(throwWithOwnAdvice);
  };
  return (
    <ActionDialog
      title={`Restore from the snapshot of ${timeOf(snapshot.atMs)}`}
      label="Restore"
      command={command.filter(Boolean).join(' ')}
      isDisabled={bucket === ''}
      run={run}
      onClose={onClose}
    >
      <SavedBucketInput snapshot={snapshot.id} value={bucket} onChange={setBucket} />
      <TextInput
        label="Prefix (optional)"
        description="Only the objects whose keys begin with it are restored."
        value={prefix}
        onChange={setPrefix}
      />
      <TextInput
        label="Name of the new bucket"
        description="Needed if the original exists. You can then put objects back with copyset sync."
        value={into}
        onChange={setInto}
      />
    </ActionDialog>
  );
}

/** The server's advice for these errors names flags. */
const advice: Readonly<Record<string, string>> = {
  not_found: 'check the bucket and the prefix, or choose another snapshot',
  precondition_failed: 'give the new bucket another name',
  'format.damaged': 'choose another snapshot',
};

function throwWithOwnAdvice(error: unknown): never {
  if (!(error instanceof ApiError) || error.hint === undefined) throw error;
  throw new ApiError(error.status, error.code, error.message, advice[error.code] ?? error.hint);
}

type InputProps = { readonly snapshot: string; readonly value: string; readonly onChange: (value: string) => void };

/** Reading a large snapshot can take minutes, so a name can be typed meanwhile. */
function SavedBucketInput({ snapshot, value, onChange }: InputProps) {
  const id = useId();
  const { data: names, isPending } = useQuery({
    queryKey: ['snapshot-buckets', snapshot],
    queryFn: ({ signal }) => callAdmin('listSnapshotBuckets', { snapshot }, signal),
    staleTime: 'static',
  });
  const without = isPending ? 'The buckets of the snapshot are being read.' : 'Its buckets could not be listed.';
  return (
    <>
      <TextInput
        label="Bucket"
        description={names === undefined ? without : describeBuckets(names)}
        value={value}
        onChange={({ target }) => onChange(target.value.trim())}
        list={id}
        autoComplete="off"
        data-autofocus
      />
      <datalist id={id}>
        {names?.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  );
}

function describeBuckets(names: readonly string[]): string {
  const more = names.length > maxListed ? ` and ${names.length - maxListed} more` : '';
  return `The snapshot has ${names.slice(0, maxListed).join(', ') || 'no buckets'}${more}.`;
}

export function IncompleteBuckets({ issues }: { readonly issues: readonly Issue[] }) {
  const buckets = issues.flatMap(({ code, about }) => (code === 'backup.restore_incomplete' && about.buckets) || []);
  return buckets.map((bucket) => (
    <Notice key={bucket} tone="warn">
      <Group justify="space-between">
        <Text>The restore of bucket {bucket} has left objects out. Another snapshot may have them.</Text>
        <ActionButton
          id={`accept-missing:${bucket}`}
          label="Keep it as it is"
          look="small"
          needs={{ action: 'admin:setBucket', bucket }}
          dialog={(onClose) => (
            <ActionDialog
              title={`Keep bucket ${bucket} as it is`}
              label="Keep it"
              command={sh`copyset bucket set ${bucket} --accept-missing`}
              run={() => callAdmin('setBucket', { bucket, acceptMissing: true })}
              onClose={onClose}
            >
              <Text>The objects stay missing, but the store no longer says so.</Text>
            </ActionDialog>
          )}
        />
      </Group>
    </Notice>
  ));
}
