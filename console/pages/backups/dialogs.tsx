/** The dialogs that verify and prune snapshots, and stop a restore. */
import { List, NativeSelect, Text } from '@mantine/core';
import { useInputState } from '@mantine/hooks';
import { useEffect, useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { BackupProgress, SnapshotStatus } from '../../../src/contracts/admin/backup-service.ts';
import { callAdmin, streamAdmin } from '../../api/admin.ts';
import type { FollowedJob } from '../../api/jobs.ts';
import { useNewSignal } from '../../api/signal.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { timeOf } from '../../ui/data.tsx';
import { JobBar } from '../../ui/job-bar.tsx';
import { Notice } from '../../ui/notice.tsx';

type Props = { readonly job: FollowedJob; readonly onClose: () => void };
export type SnapshotProps = Props & { readonly snapshot: SnapshotStatus };

const maxListed = 8;

export const shortId = ({ id }: SnapshotStatus) => id.slice(0, 8);

export function VerifyDialog({ snapshot, job, onClose }: SnapshotProps) {
  const [percent, setPercent] = useInputState('100');
  const choices = [
    { value: '100', label: `All of it (up to ${printBytes(snapshot.bytes)})` },
    { value: '5', label: 'A sample of 5 %' },
    { value: '0', label: 'Only the metadata' },
  ];
  const input = { snapshot: snapshot.id, percent: Number(percent) };
  return (
    <ActionDialog
      title={`Verify the snapshot of ${timeOf(snapshot.atMs)}`}
      label="Verify"
      command={
        sh`copyset backup verify --at ${shortId(snapshot)}` + (percent === '100' ? '' : sh` --read-percent ${percent}`)
      }
      run={() => job.start((signal) => streamAdmin('verifyBackup', input, signal))}
      onClose={onClose}
    >
      <Text>This checks that the snapshot can be restored, and lists the objects that cannot.</Text>
      <NativeSelect label="Data to read" data={choices} value={percent} onChange={setPercent} data-autofocus />
    </ActionDialog>
  );
}

/** Without a bucket, the restore is that of the whole store. */
export function StopDialog({ bucket, onClose }: Pick<Props, 'onClose'> & { readonly bucket: string | undefined }) {
  return (
    <ActionDialog
      title={`Stop the restore of ${bucket ?? 'the store'}`}
      label="Stop"
      run={() => callAdmin('cancelRestore', { bucket })}
      onClose={onClose}
    >
      <Text>
        What has been restored so far stays, but its bucket accepts no writes. The Overview then says how to go on.
      </Text>
    </ActionDialog>
  );
}

export function PruneDialog({ job, onClose }: Props) {
  const [progress, setProgress] = useState<BackupProgress>();
  const [error, setError] = useState<unknown>();
  const newSignal = useNewSignal();
  useEffect(() => {
    const signal = newSignal();
    const follow = async () => {
      for await (const report of streamAdmin('pruneBackups', { dryRun: true }, signal)) setProgress(report);
    };
    follow().catch((cause: unknown) => signal.aborted || setError(cause));
  }, [newSignal]);
  const result = progress?.state === 'done' ? progress.result : undefined;
  const { removed = [], freedBytes = 0 } = result ?? {};
  const hasWork = removed.length > 0 || freedBytes > 0;
  return (
    <ActionDialog
      title="Prune the snapshots"
      label="Prune"
      command="copyset backup prune"
      confirmName={hasWork ? 'prune' : undefined}
      isDisabled={!hasWork}
      run={() => job.start((signal) => streamAdmin('pruneBackups', {}, signal))}
      onClose={onClose}
    >
      <Text c="dimmed">This is the dry run. Nothing has changed yet.</Text>
      {result === undefined && <JobBar progress={progress} error={error} />}
      {result !== undefined && !hasWork && (
        <Notice tone="good">The retention keeps all snapshots, so there is nothing to prune.</Notice>
      )}
      {hasWork && (
        <Notice tone="warn">
          <Text fw={600}>
            {counted(removed.length, 'snapshot')} would be removed. That frees {printBytes(freedBytes)}.
          </Text>
          <List size="sm" mt={6}>
            {removed.slice(0, maxListed).map((snapshot) => (
              <List.Item key={snapshot.id}>
                {timeOf(snapshot.atMs)} ({shortId(snapshot)})
              </List.Item>
            ))}
            {removed.length > maxListed && <List.Item>and {removed.length - maxListed} more</List.Item>}
          </List>
        </Notice>
      )}
    </ActionDialog>
  );
}
