/** The dialog that chooses the sites of a bucket and their roles. */

import { Checkbox, Group, NativeSelect, Radio, Stack } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import type { GroupStatus } from '../../../src/contracts/admin/group-service.ts';
import type { BucketReplicationStatus } from '../../../src/contracts/admin/replication-status.ts';
import { callAdmin, useAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { BucketInput } from '../../ui/bucket-input.tsx';
import { ErrorNotice } from '../../ui/notice.tsx';
import { SilentSites } from './situation.tsx';

const modes = {
  replicas: ['Replicas', 'Writes are acknowledged here, and reach the other sites a moment later.'],
  standby: ['A standby', 'Writes wait for one other site, so that a failover loses none. They fail while it is down.'],
  writers: ['Multi-primary', 'Every site accepts writes. If two write the same key at once, one version wins.'],
} as const;

type Props = {
  readonly group: GroupStatus;
  /** Undefined if the user chooses a bucket that is not replicated yet. */
  readonly before?: BucketReplicationStatus;
  readonly onClose: () => void;
};

export function ReplicateDialog({ group, before, onClose }: Props) {
  const peers = group.sites.map(({ name }) => name).filter((name) => name !== group.self);
  const [firstMode] = useState(before?.writers ? 'writers' : before?.standby ? 'standby' : 'replicas');
  const [mode, setMode] = useState(firstMode);
  const [bucket, setBucket] = useState(before?.bucket ?? '');
  const [sites, setSites] = useState(peers.filter((name) => before?.sites.includes(name) ?? peers.length === 1));
  const [chosenStandby, setStandby] = useState(before?.standby?.site ?? '');
  const standby = sites.includes(chosenStandby) ? chosenStandby : (sites[0] ?? '');
  // A setting that is left out stays as it is, so a role is named only to give it or to take it away.
  const concerns = (role: string) => mode === role || firstMode === role;
  const change = {
    standby: concerns('standby') ? (mode === 'standby' ? standby : '') : undefined,
    isMultiPrimary: concerns('writers') ? mode === 'writers' : undefined,
  };
  const command = [
    sh`copyset bucket replicate ${bucket || 'BUCKET'} --sites ${sites.join(',') || 'SITES'}`,
    change.standby !== undefined && sh`--standby ${change.standby || 'none'}`,
    change.isMultiPrimary !== undefined && (change.isMultiPrimary ? '--multi-primary' : '--no-multi-primary'),
  ];
  return (
    <ActionDialog
      title={before ? `Change the sites and roles of ${bucket}` : 'Replicate a bucket'}
      label={before ? 'Save' : 'Replicate'}
      command={command.filter(Boolean).join(' ')}
      confirmName={before?.sites.some((name) => peers.includes(name) && !sites.includes(name)) ? bucket : undefined}
      isDisabled={bucket === '' || sites.length === 0}
      run={({ force }) => callAdmin('replicateBucket', { bucket, sites, ...change, force })}
      onClose={onClose}
    >
      {before === undefined && <BucketChoice value={bucket} onChange={setBucket} />}
      <Checkbox.Group
        label="Sites that get a copy"
        description={before && 'A site that you leave out keeps a read-only copy, which gets no further changes.'}
        value={sites}
        onChange={setSites}
      >
        <Group mt={6}>
          {peers.map((name) => (
            <Checkbox key={name} value={name} label={name} />
          ))}
        </Group>
      </Checkbox.Group>
      <SilentSites
        among={sites.filter((name) => before?.sites.includes(name) !== true)}
        consequence="A site can get a new copy only while it answers."
      />
      <Radio.Group label="Roles" value={mode} onChange={setMode}>
        <Stack gap="xs" mt={6}>
          {Object.entries(modes).map(([value, [label, description]]) => (
            <Radio key={value} value={value} label={label} description={description} />
          ))}
        </Stack>
      </Radio.Group>
      {mode === 'standby' && sites.length > 1 && (
        <NativeSelect
          label="Standby"
          data={sites}
          value={standby}
          onChange={({ target }) => setStandby(target.value)}
        />
      )}
    </ActionDialog>
  );
}

/** With this many buckets, the user types the name. */
const maxChoices = 100;

function BucketChoice({ value, onChange }: { readonly value: string; readonly onChange: (bucket: string) => void }) {
  const { data, error } = useAdmin('listBuckets', { withoutCounting: true, limit: maxChoices });
  if (data?.length === maxChoices)
    return (
      <BucketInput label="Bucket" value={value} onChange={({ target }) => onChange(target.value)} data-autofocus />
    );
  const names = (data ?? []).filter(({ sites }) => sites === undefined).map(({ name }) => name);
  const prompt = data !== undefined && names.length === 0 ? 'There is no other bucket' : 'Choose a bucket';
  return (
    <>
      <NativeSelect
        label="Bucket"
        data={[{ value: '', label: prompt }, ...names]}
        value={value}
        onChange={({ target }) => onChange(target.value)}
        data-autofocus
      />
      <ErrorNotice error={error} />
    </>
  );
}
