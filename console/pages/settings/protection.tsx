/** Versioning, object lock and default encryption. */
import { Group, NativeSelect, Radio, Stack, Text, TextInput } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { type DefaultRetention, type Documents, putDocument, useDocument } from '../../api/buckets.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Badge } from '../../ui/state.tsx';
import { type BucketProps, DocumentDialog, type Editor, Setting, useSetting } from './setting.tsx';

function State({
  isOn,
  label,
  text,
}: {
  readonly isOn: boolean;
  readonly label?: string | undefined;
  readonly text: string;
}) {
  return (
    <Group gap="xs" wrap="nowrap" align="flex-start">
      <Badge tone={isOn ? 'good' : 'neutral'}>{label ?? (isOn ? 'On' : 'Off')}</Badge>
      <Text>{text}</Text>
    </Group>
  );
}

export function Versioning({ bucket }: BucketProps) {
  const { query, current, mayChange } = useSetting(bucket, 'versioning');
  const isLocked = Boolean(useDocument(bucket, 'object-lock').data);
  const isOn = current?.Status === 'Enabled';
  return (
    <Setting
      title="Versioning"
      description="Keeps what is replaced or deleted, so that you can restore it."
      label={isOn ? 'Suspend' : 'Turn on'}
      query={query}
      edit={mayChange && !isLocked && ((onClose) => <EditVersioning current={isOn} {...{ bucket, onClose }} />)}
    >
      <State
        isOn={isOn}
        label={current?.Status === 'Suspended' ? 'Suspended' : undefined}
        text={isOn ? 'Old versions are kept.' : 'Deletes and overwrites are final.'}
      />
    </Setting>
  );
}

function EditVersioning({ bucket, current, onClose }: Editor<boolean>) {
  const [wasOn] = useState(current);
  return (
    <ActionDialog
      title={wasOn ? 'Suspend versioning' : 'Turn on versioning'}
      label={wasOn ? 'Suspend' : 'Turn on'}
      command={sh`copyset bucket versioning ${bucket} ${wasOn ? 'off' : 'on'}`}
      run={() => putDocument(bucket, 'versioning', { Status: wasOn ? 'Suspended' : 'Enabled' })}
      onClose={onClose}
    >
      <Text>
        {wasOn
          ? 'The existing versions stay. New objects can be overwritten or deleted permanently.'
          : 'Old versions take space until they are deleted. A lifecycle rule can do that after some days.'}
      </Text>
    </ActionDialog>
  );
}

export function ObjectLock({ bucket }: BucketProps) {
  const { query, current, mayChange } = useSetting(bucket, 'object-lock');
  const hasVersioning = useDocument(bucket, 'versioning').data?.Status === 'Enabled';
  const retention = current?.Rule?.DefaultRetention;
  const whenOff = hasVersioning ? 'Versions can be deleted at any time.' : 'It needs versioning.';
  return (
    <Setting
      title="Object lock"
      description="Keeps versions from being deleted until their retention ends."
      label={current === null ? 'Turn on' : 'Change'}
      query={query}
      edit={
        mayChange && hasVersioning && ((onClose) => <EditObjectLock current={retention} {...{ bucket, onClose }} />)
      }
    >
      <State isOn={current !== null} text={current === null ? whenOff : describeRetention(retention)} />
    </Setting>
  );
}

function describeRetention(retention: DefaultRetention | undefined): string {
  if (retention === undefined) return 'Clients choose the retention of each version.';
  const { Mode, Days = 0, Years } = retention;
  const period = Years ? counted(Years, 'year') : counted(Days, 'day');
  return `New versions are kept for ${period} in ${Mode.toLowerCase()} mode.`;
}

function EditObjectLock({ bucket, current, onClose }: Editor<DefaultRetention | undefined>) {
  const [Mode, setMode] = useState(current?.Mode ?? 'none');
  const [unit, setUnit] = useState(current?.Years ? 'Years' : 'Days');
  const [amount, setAmount] = useState(String(current?.Years ?? current?.Days ?? 30));
  const Rule = Mode === 'none' ? undefined : { DefaultRetention: { Mode, [unit]: Number(amount) } };
  return (
    <DocumentDialog
      title="Object lock"
      label="Save"
      name="object-lock"
      value={{ ObjectLockEnabled: 'Enabled', Rule }}
      confirmName={bucket}
      {...{ bucket, onClose }}
    >
      <Notice tone="warn">Object lock cannot be turned off again, and versioning then stays on.</Notice>
      <Radio.Group label="Retention of new versions" value={Mode} onChange={setMode}>
        <Stack gap="xs" mt="xs">
          <Radio value="none" label="None" description="Clients can still lock single versions." />
          <Radio
            value="GOVERNANCE"
            label="Governance"
            description="Keys with a special permission can delete locked versions."
          />
          <Radio
            value="COMPLIANCE"
            label="Compliance"
            description="Nobody can delete locked versions, not even with the root key."
          />
        </Stack>
      </Radio.Group>
      {Rule && (
        <Group gap="xs">
          <TextInput
            label="Period"
            type="number"
            min={1}
            required
            withAsterisk={false}
            flex={1}
            value={amount}
            onChange={(event) => setAmount(event.currentTarget.value)}
          />
          <NativeSelect
            label="Unit"
            data={['Days', 'Years']}
            value={unit}
            onChange={(event) => setUnit(event.currentTarget.value)}
          />
        </Group>
      )}
    </DocumentDialog>
  );
}

export function Encryption({ bucket }: BucketProps) {
  const { query, current, mayChange } = useSetting(bucket, 'encryption');
  const { SSEAlgorithm, KMSMasterKeyID } = current?.Rules[0]?.ApplyServerSideEncryptionByDefault ?? {};
  const method =
    SSEAlgorithm === 'AES256' ? 'SSE-S3' : `SSE-KMS${KMSMasterKeyID ? ` and the key ${KMSMasterKeyID}` : ''}`;
  return (
    <Setting
      title="Default encryption"
      description="Encrypts new objects, even if the client does not ask for it."
      query={query}
      edit={mayChange && ((onClose) => <EditEncryption {...{ bucket, current, onClose }} />)}
    >
      <State
        isOn={SSEAlgorithm !== undefined}
        text={SSEAlgorithm ? `New objects are encrypted with ${method}.` : 'Clients decide for each object.'}
      />
    </Setting>
  );
}

function EditEncryption({ bucket, current, onClose }: Editor<Documents['encryption'] | null>) {
  const rule = current?.Rules[0];
  const [SSEAlgorithm, setAlgorithm] = useState(rule?.ApplyServerSideEncryptionByDefault?.SSEAlgorithm ?? 'none');
  const [keyName, setKeyName] = useState(rule?.ApplyServerSideEncryptionByDefault?.KMSMasterKeyID ?? '');
  const KMSMasterKeyID = (SSEAlgorithm === 'aws:kms' && keyName) || undefined;
  const byDefault = SSEAlgorithm === 'none' ? undefined : { SSEAlgorithm, KMSMasterKeyID };
  // The rule may also block customer keys, which must survive this change.
  const isEmpty = byDefault === undefined && rule?.BlockedEncryptionTypes === undefined;
  const value = isEmpty ? null : { Rules: [{ ...rule, ApplyServerSideEncryptionByDefault: byDefault }] };
  return (
    <DocumentDialog title="Default encryption" label="Save" name="encryption" {...{ bucket, value, onClose }}>
      <Radio.Group
        label="Encrypt new objects"
        description="Existing objects stay as they are."
        value={SSEAlgorithm}
        onChange={setAlgorithm}
      >
        <Stack gap="xs" mt="xs">
          <Radio value="none" label="Only if the client asks" />
          <Radio value="AES256" label="With the master key of the store (SSE-S3)" />
          <Radio value="aws:kms" label="With a named key (SSE-KMS)" />
        </Stack>
      </Radio.Group>
      {SSEAlgorithm === 'aws:kms' && (
        <TextInput
          label="Name of the key"
          placeholder="The default key"
          value={keyName}
          onChange={(event) => setKeyName(event.currentTarget.value.trim())}
        />
      )}
    </DocumentDialog>
  );
}
