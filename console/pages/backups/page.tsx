/** The state of the backups, and their snapshots. */
import { Group, Stack, Text } from '@mantine/core';
import { Archive } from 'lucide-react';
import { counted } from '../../../src/base/text/counted.ts';
import { type BackupStatus, describeKeys, type RunStatus } from '../../../src/contracts/admin/backup-service.ts';
import type { JobKind, JobProgress } from '../../../src/contracts/admin/contract.ts';
import { streamAdmin, useStatus } from '../../api/admin.ts';
import { useJob } from '../../api/jobs.ts';
import { isDenied } from '../../api/request.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { Command } from '../../ui/command.tsx';
import { Ago } from '../../ui/data.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Figures } from '../../ui/figures.tsx';
import { Jobs } from '../../ui/jobs.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Page } from '../../ui/page.tsx';
import { sentence } from '../../ui/prose.tsx';
import { StopDialog } from './dialogs.tsx';
import { IncompleteBuckets } from './restore.tsx';
import { Snapshots } from './snapshots.tsx';

const backupJobs: readonly JobKind[] = ['backup', 'drill', 'prune', 'restore'];

export function BackupsPage() {
  const status = useStatus();
  const job = useJob();
  const { backups, jobs = [], issues = [] } = status.data ?? {};
  // A key may have the permissions for backups without that for the status.
  const isBlind = isDenied(status.error);
  const running = jobs.filter(({ kind }) => backupJobs.includes(kind));
  const backUp = (
    <ActionButton
      id="create"
      label="Back up now"
      look="filled"
      needs={{ action: 'admin:createBackup' }}
      applies={backups !== undefined || isBlind}
      dialog={(onClose) => (
        <ActionDialog
          title="Back up now"
          label="Back up"
          command="copyset backup create"
          run={() => job.start((signal) => streamAdmin('createBackup', {}, signal))}
          onClose={onClose}
        >
          <Text>
            The snapshot has all objects, versions, buckets, policies and access keys. Only new data is copied, and
            clients can keep writing.
          </Text>
        </ActionDialog>
      )}
    />
  );
  const content = (
    <>
      {backups && <Summary {...backups} />}
      <IncompleteBuckets issues={issues} />
      <Jobs own={job} running={running} actionsOf={stopButton} />
      <Snapshots backups={backups} job={job} runningJobs={running.length} />
    </>
  );
  return (
    <Page title="Backups" description="Encrypted, incremental snapshots of the whole store." actions={backUp}>
      {isBlind ? content : <Loaded query={status}>{() => (backups === undefined ? <NoBackups /> : content)}</Loaded>}
    </Page>
  );
}

function stopButton({ kind, state, bucket }: JobProgress) {
  if (kind !== 'restore' || state !== 'running') return null;
  return (
    <Group>
      <ActionButton
        id={`stop:${bucket ?? ''}`}
        label="Stop this restore"
        look="small"
        needs={{ action: 'admin:cancelRestore', administrator: true }}
        dialog={(onClose) => <StopDialog bucket={bucket} onClose={onClose} />}
      />
    </Group>
  );
}

function Summary({ backup, drill, excludedBuckets = [], neededKeys = [], missingKeys, pruneError }: BackupStatus) {
  const last = ({ lastGoodMs }: RunStatus) => (lastGoodMs === undefined ? 'None yet' : <Ago ms={lastGoodMs} />);
  const next = ({ nextMs }: RunStatus) =>
    nextMs === undefined ? 'No schedule' : nextMs <= Date.now() ? 'Due now' : <Ago ms={nextMs} />;
  const figures = [
    { name: 'Last good backup', value: last(backup), detail: 'later writes are not backed up' },
    { name: 'Next backup', value: next(backup), detail: 'set by backup-schedule' },
    { name: 'Last good drill', value: last(drill), detail: 'verifies the newest snapshot' },
    { name: 'Next drill', value: next(drill), detail: 'set by drill-schedule' },
  ];
  const problems = [
    ...problemsOf('backup', backup),
    ...problemsOf('drill', drill),
    ...(missingKeys.length === 0 ? [] : [`Some backups cannot be decrypted without ${describeKeys(missingKeys)}.`]),
    ...(pruneError === undefined ? [] : [sentence(`The last pruning has failed: ${pruneError}`)]),
  ];
  return (
    <>
      {problems.map((problem) => (
        <Notice key={problem} tone="bad">
          {problem}
        </Notice>
      ))}
      <Figures figures={figures} />
      {excludedBuckets.length > 0 && (
        <Text c="dimmed">These buckets are not backed up, as set by backup-exclude: {excludedBuckets.join(', ')}.</Text>
      )}
      {neededKeys.length > 0 && <Text c="dimmed">The snapshots need {describeKeys(neededKeys)}.</Text>}
    </>
  );
}

function problemsOf(name: string, { error, unreadable, isOverdue }: RunStatus): string[] {
  if (error !== undefined) return [sentence(`The last ${name} has failed: ${error}`)];
  if (unreadable > 0) return [`The last ${name} could not read ${counted(unreadable, 'version')}.`];
  return isOverdue ? [`The next ${name} is overdue.`] : [];
}

function NoBackups() {
  const steps = (
    <Stack gap="xs" ta="left" mt="xs">
      <Text>1. Create a key, and copy it to a safe place away from the store.</Text>
      <Command>copyset backup create-key /etc/copyset-backup.key</Command>
      <Text mt="xs">2. Add these lines to the configuration of every node, and restart them.</Text>
      <Command label="configuration">
        {'backup-url: /mnt/backup/copyset\nbackup-key-file: /etc/copyset-backup.key'}
      </Command>
    </Stack>
  );
  return (
    <div className="card">
      <Empty icon={Archive} title="This store has no backups" action={steps}>
        Replicas protect against failing disks, but they copy a mistake within a second. Backups go to a directory, an
        S3 service or HDFS, every hour by default.
      </Empty>
    </div>
  );
}
