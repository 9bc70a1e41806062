/** Which copies or fragments a bucket has, where they are, and how much it may hold. */
import { Box, Checkbox, Group, NativeSelect, Text, TextInput } from '@mantine/core';
import { useState } from 'react';
import { sh, withFlags } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { BucketStatus, ColdPlacement } from '../../../src/contracts/admin/contract.ts';
import { coldClass } from '../../../src/contracts/s3/storage-class.ts';
import { parseCode } from '../../../src/contracts/storage/erasure-code.ts';
import { callAdmin, streamAdmin, useStatus } from '../../api/admin.ts';
import { useUnchangedSetting } from '../../api/buckets.ts';
import { type FollowedJob, useJob } from '../../api/jobs.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { JobList } from '../../ui/jobs.tsx';
import { Notice } from '../../ui/notice.tsx';
import { describeRedundancy, RedundancySelect, redundancyFlag, redundancyInput } from '../../ui/redundancy.tsx';
import { Meter } from '../../ui/state.tsx';
import { approximate, sizesByPlacement } from '../objects/bucket-size.ts';
import { type Editor, Setting } from './setting.tsx';

function describePlacement(placed: ColdPlacement, size: string | undefined): string {
  const where = placed.placement === 'any' ? 'on any kind of volume' : `with the rule ${placed.placement}`;
  return `${describeRedundancy(placed)} ${where}${size === undefined ? '' : `: ${size}`}`;
}

export function Placement({ status }: { readonly status: BucketStatus }) {
  const { name: bucket, erasure, writeQuorum, cold } = status;
  const sizes = sizesByPlacement(status);
  const job = useJob();
  const running = useStatus().data?.jobs.find((each) => each.kind === 'move' && each.bucket === bucket);
  const mayChange = useCan('admin:placeBucket', { bucket });
  const edit = (isCold: boolean) =>
    mayChange && ((onClose: () => void) => <EditPlacement current={status} {...{ bucket, isCold, job, onClose }} />);
  return (
    <>
      <Setting
        title="Copies"
        description="Each copy or fragment is on another volume, and on another node or rack if there are enough."
        edit={edit(false)}
      >
        <div>
          <Text>{describePlacement(status, sizes?.ordinary)} </Text>
          <Text c="dimmed">
            {erasure === undefined
              ? `A write is acknowledged when ${counted(writeQuorum, 'copy is', 'copies are')} durable.`
              : `Any ${parseCode(erasure).data} fragments restore a block. ` +
                'No write is acknowledged without a spare one.'}
          </Text>
        </div>
        <JobList own={job} running={running === undefined ? [] : [running]} />
      </Setting>
      <Setting
        title="Cold placement"
        description={`Holds the objects of the storage class ${coldClass}, usually on cheaper disks.`}
        label={cold ? 'Change' : 'Add'}
        edit={edit(true)}
      >
        <div>
          <Text>{cold ? describePlacement(cold, sizes?.cold) : 'None'}</Text>
          {sizes?.waiting && <Text c="dimmed">Still to be moved here: {sizes.waiting}</Text>}
        </div>
      </Setting>
    </>
  );
}

/** The fields that the dialog replaces. */
function layoutOf(placed: ColdPlacement | undefined): readonly unknown[] {
  return [placed?.copies, placed?.erasure, placed?.placement];
}

function EditPlacement({
  bucket,
  current: status,
  isCold,
  job,
  onClose,
}: Editor<BucketStatus> & { readonly isCold: boolean; readonly job: FollowedJob }) {
  const current = (isCold ? status.cold : undefined) ?? status;
  const [isRemoved, setRemoved] = useState(false);
  const [redundancy, setRedundancy] = useState(current.erasure ?? String(current.copies));
  const input = redundancyInput(redundancy);
  const { copies = current.copies } = input;
  const ruleForm = input.erasure ? 'one kind of disk' : 'copies by kind of volume, such as “nvme=2,s3=1”';
  const [rule, setRule] = useState(current.placement);
  const kinds = [...new Set(useStatus().data?.volumes.map(({ kind }) => kind))];
  const available = kinds.length > 0 ? ` This store has: ${kinds.join(', ')}.` : '';
  const placement = isRemoved ? 'none' : rule.trim() || 'any';
  const change = { bucket, placement, ...(!isRemoved && input), ...(isCold && { cold: true }) };
  const flags = [isRemoved ? '' : redundancyFlag(redundancy), isCold ? '--cold' : ''];
  // For a conversion, the server names what is lost.
  const isFewer = !isRemoved && current.erasure === undefined && copies < current.copies;
  const checkUnchanged = useUnchangedSetting(bucket, (each) => layoutOf(isCold ? each.cold : each));
  const run = async ({ force }: { readonly force: boolean }) => {
    await checkUnchanged();
    await job.start((signal) => streamAdmin('placeBucket', { ...change, force }, signal));
  };
  return (
    <ActionDialog
      title={isCold ? 'Change the cold placement' : 'Change the copies'}
      label="Apply"
      confirmName={isFewer ? bucket : undefined}
      command={withFlags(sh`copyset bucket placement ${bucket} ${placement}`, ...flags)}
      run={run}
      onClose={onClose}
    >
      <Text>
        {isCold
          ? 'Lifecycle rules, checkpoint rules and uploads can send objects here. They stay in use while they move.'
          : 'New objects follow at once. Existing objects are moved while they stay in use.'}
      </Text>
      {isCold && status.cold && (
        <Checkbox
          label="Remove the cold placement, and move its objects back"
          checked={isRemoved}
          onChange={(event) => setRemoved(event.currentTarget.checked)}
        />
      )}
      {!isRemoved && (
        <>
          <RedundancySelect value={redundancy} onChange={setRedundancy} />
          <TextInput
            label="Placement rule"
            description={`“any”, or ${ruleForm}.${available}`}
            value={rule}
            onChange={(event) => setRule(event.currentTarget.value)}
          />
        </>
      )}
      {isFewer && (
        <Notice tone="warn">
          {copies === 1
            ? 'With one copy, the loss of any disk loses data.'
            : 'With fewer copies, the bucket survives fewer failures.'}
        </Notice>
      )}
    </ActionDialog>
  );
}

export function Quota({ status }: { readonly status: BucketStatus }) {
  const { name: bucket, usedBytes = 0, quotaBytes } = status;
  const mayChange = useCan('admin:setQuota', { bucket });
  const used = approximate(status, printBytes(usedBytes));
  const fraction = usedBytes / (quotaBytes || 1);
  return (
    <Setting
      title="Quota"
      description="Limits the size of all versions and unfinished uploads together."
      edit={mayChange && ((onClose) => <EditQuota current={quotaBytes} {...{ bucket, onClose }} />)}
    >
      <Text>
        {quotaBytes === undefined ? `No limit. The bucket holds ${used}.` : `${used} of ${printBytes(quotaBytes)} used`}
      </Text>
      {quotaBytes !== undefined && (
        <Box maw="20rem">
          <Meter fraction={fraction} label="Used quota" tone={fraction < 0.9 ? 'accent' : 'warn'} />
        </Box>
      )}
    </Setting>
  );
}

const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];

function EditQuota({ bucket, current, onClose }: Editor<number | undefined>) {
  const [power, setPower] = useState(current ? units.findLastIndex((_, at) => current % 1024 ** at === 0) : 3);
  const [amount, setAmount] = useState(current === undefined ? '' : String(current / 1024 ** power));
  const bytes = Number(amount) * 1024 ** power;
  const problem = /^\d*$/.test(amount)
    ? !Number.isSafeInteger(bytes) && 'Enter less than 8 PiB'
    : 'Enter a whole number';
  const checkUnchanged = useUnchangedSetting(bucket, ({ quotaBytes }) => quotaBytes);
  return (
    <ActionDialog
      title="Change the quota"
      label="Save"
      isDisabled={problem !== false}
      command={sh`copyset bucket quota ${bucket} ${amount === '' ? 'none' : amount + units[power]}`}
      run={() => checkUnchanged().then(() => callAdmin('setQuota', { bucket, ...(amount && { bytes }) }))}
      onClose={onClose}
    >
      <Text>Writes that would exceed the quota are refused. Nothing is deleted.</Text>
      <Group align="flex-start" gap="xs">
        <TextInput
          label="Limit"
          placeholder="No limit"
          inputMode="numeric"
          flex={1}
          value={amount}
          error={problem}
          onChange={(event) => setAmount(event.currentTarget.value.trim())}
          data-autofocus
        />
        <NativeSelect
          label="Unit"
          data={units}
          value={units[power]}
          onChange={(event) => setPower(event.currentTarget.selectedIndex)}
        />
      </Group>
    </ActionDialog>
  );
}
