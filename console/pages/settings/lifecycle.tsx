/** Lifecycle rules. The form writes the common ones; all others are shown, and kept when the list changes. */
import { Button, Group, Text, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printLine } from '../../../src/clients/terminal/print.ts';
import { streamAdmin } from '../../api/admin.ts';
import { type LifecycleRule, printDocument } from '../../api/buckets.ts';
import { useCan } from '../../api/session.ts';
import { ErrorNotice } from '../../ui/notice.tsx';
import { sentence } from '../../ui/prose.tsx';
import { type BucketProps, DocumentDialog, type Editor, Rules, Setting, useSetting } from './setting.tsx';

export function Lifecycle({ bucket }: BucketProps) {
  const { query, current, mayChange } = useSetting(bucket, 'lifecycle');
  const rules = current?.Rules ?? [];
  const remove = (others: readonly LifecycleRule[], title: string, onClose: () => void) => (
    <DocumentDialog
      title="Remove a lifecycle rule"
      label="Remove"
      name="lifecycle"
      value={others.length === 0 ? null : { Rules: others }}
      {...{ bucket, onClose }}
    >
      <Text>{title} will no longer be deleted by this rule.</Text>
    </DocumentDialog>
  );
  return (
    <Setting
      title="Lifecycle"
      description="Deletes objects, old versions or unfinished uploads when they reach an age."
      label="Add rule"
      query={query}
      edit={mayChange && ((onClose) => <AddRule current={rules} {...{ bucket, onClose }} />)}
    >
      <Rules rules={rules} describe={describeRule} remove={mayChange && remove} />
    </Setting>
  );
}

function describeRule(rule: LifecycleRule): { readonly title: string; readonly text: string } {
  const { Prefix = rule.Prefix, Tag, Tags = Tag ? [Tag] : [], ...size } = rule.Filter?.And ?? rule.Filter ?? {};
  const conditions = [
    Prefix && `under ${printLine(Prefix)}`,
    ...Tags.map(({ Key, Value }) => `tagged ${Key}=${Value}`),
    size.ObjectSizeGreaterThan && `larger than ${printBytes(size.ObjectSizeGreaterThan)}`,
    size.ObjectSizeLessThan && `smaller than ${printBytes(size.ObjectSizeLessThan)}`,
  ].filter(Boolean);
  const { Days, Date: date, ExpiredObjectDeleteMarker } = rule.Expiration ?? {};
  const { NoncurrentDays, NewerNoncurrentVersions: kept } = rule.NoncurrentVersionExpiration ?? {};
  const uploadDays = rule.AbortIncompleteMultipartUpload?.DaysAfterInitiation;
  const after = (days: number | undefined) => (days === undefined ? '' : ` after ${counted(days, 'day')}`);
  const actions = [
    Days && `delete them${after(Days)}`,
    date && `delete them from ${date.slice(0, 10)} on`,
    (NoncurrentDays || kept) &&
      `delete old versions${after(NoncurrentDays)}${kept ? ` except the newest ${kept}` : ''}`,
    ExpiredObjectDeleteMarker && 'remove delete markers that hide nothing',
    uploadDays && `abort unfinished uploads${after(uploadDays)}`,
  ].filter(Boolean);
  return {
    title: conditions.length === 0 ? 'All objects' : `Objects ${conditions.join(', ')}`,
    text: (rule.Status === 'Enabled' ? '' : 'Disabled. ') + sentence(actions.join('; ') || 'do nothing'),
  };
}

const ages = { objects: 'Delete objects', versions: 'Delete old versions', uploads: 'Abort uploads' } as const;

function AddRule({ bucket, current, onClose }: Editor<readonly LifecycleRule[]>) {
  const [ID] = useState(() => `rule-${crypto.randomUUID().slice(0, 8)}`);
  const [Prefix, setPrefix] = useState('');
  const [days, setDays] = useState({ objects: '', versions: '', uploads: '' });
  const rule: LifecycleRule = {
    ID,
    Status: 'Enabled',
    Filter: { Prefix },
    // A marker that hides nothing would count against a quota forever. `Days` removes such markers too.
    ...(days.versions && { Expiration: { ExpiredObjectDeleteMarker: true } }),
    ...(days.objects && { Expiration: { Days: Number(days.objects) } }),
    ...(days.versions && { NoncurrentVersionExpiration: { NoncurrentDays: Number(days.versions) } }),
    ...(days.uploads && { AbortIncompleteMultipartUpload: { DaysAfterInitiation: Number(days.uploads) } }),
  };
  const deletesData = days.objects + days.versions !== '';
  return (
    <DocumentDialog
      title="Add a lifecycle rule"
      label="Add rule"
      name="lifecycle"
      value={{ Rules: [...current, rule] }}
      isDisabled={!deletesData && days.uploads === ''}
      confirmName={deletesData ? bucket : undefined}
      {...{ bucket, onClose }}
    >
      <TextInput
        label="Prefix"
        placeholder="All objects"
        value={Prefix}
        onChange={(event) => setPrefix(event.currentTarget.value)}
        data-autofocus
      />
      <Group grow gap="xs">
        {(['objects', 'versions', 'uploads'] as const).map((kind) => (
          <TextInput
            key={kind}
            label={ages[kind]}
            description="after this many days"
            placeholder="Never"
            type="number"
            min={1}
            value={days[kind]}
            onChange={(event) => setDays({ ...days, [kind]: event.currentTarget.value })}
          />
        ))}
      </Group>
      {deletesData && <DryRun bucket={bucket} rule={rule} />}
    </DocumentDialog>
  );
}

/** The dry run reads everything under the prefix, so it waits for a click. */
function DryRun({ bucket, rule }: BucketProps & { readonly rule: LifecycleRule }) {
  const configuration = printDocument('lifecycle', { Rules: [rule] });
  const { data, error, isFetching, refetch } = useQuery({
    queryKey: ['lifecycle dry run', bucket, configuration],
    queryFn: async ({ signal }) => {
      const due = { count: 0, bytes: 0 };
      for await (const effect of streamAdmin('explainLifecycle', { bucket, configuration }, signal)) {
        if (effect.kind === 'progress' || effect.action === 'keep') continue;
        due.count += 1;
        due.bytes += effect.bytes;
      }
      return due;
    },
    enabled: false,
  });
  if (!useCan('admin:explainLifecycle', { bucket })) return null;
  return (
    <>
      <Group gap="sm" wrap="nowrap">
        <Button variant="default" size="xs" flex="none" loading={isFetching} onClick={() => void refetch()}>
          Dry run
        </Button>
        <Text role="status" c={data === undefined ? 'dimmed' : 'var(--text)'}>
          {data === undefined
            ? 'The rule also applies to existing objects.'
            : `Today, this would delete ${counted(data.count, 'item')} with ${printBytes(data.bytes)}.`}
        </Text>
      </Group>
      <ErrorNotice error={error} />
    </>
  );
}
