/** Lifecycle rules. The form writes the common ones; all others are shown, and kept when the list changes. */
import { Button, Group, Text, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printLine } from '../../../src/clients/terminal/print.ts';
import { coldClass as StorageClass } from '../../../src/contracts/s3/storage-class.ts';
import { streamAdmin } from '../../api/admin.ts';
import { type LifecycleRule, printDocument, useBucket } from '../../api/buckets.ts';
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
      <Text>{title} will no longer be deleted or moved by this rule.</Text>
    </DocumentDialog>
  );
  return (
    <Setting
      title="Lifecycle"
      description="Deletes objects, old versions or unfinished uploads at an age, or moves them to the cold placement."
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
  const [move, oldMove] = [rule.Transitions?.[0], rule.NoncurrentVersionTransitions?.[0]];
  const uploadDays = rule.AbortIncompleteMultipartUpload?.DaysAfterInitiation;
  const after = (days: number | undefined) => (days ? ` after ${counted(days, 'day')}` : '');
  const except = (count: number | undefined) => (count ? ` except the newest ${count}` : '');
  const from = (day: string | undefined) => (day ? ` from ${day.slice(0, 10)} on` : '');
  const actions = [
    move && `move them to the cold placement${after(move.Days)}${from(move.Date)}`,
    oldMove &&
      `move old versions to the cold placement${after(oldMove.NoncurrentDays)}` +
        except(oldMove.NewerNoncurrentVersions),
    Days && `delete them${after(Days)}`,
    date && `delete them${from(date)}`,
    (NoncurrentDays || kept) && `delete old versions${after(NoncurrentDays)}${except(kept)}`,
    ExpiredObjectDeleteMarker && 'remove delete markers that hide nothing',
    uploadDays && `abort unfinished uploads${after(uploadDays)}`,
  ].filter(Boolean);
  return {
    title: conditions.length === 0 ? 'All objects' : `Objects ${conditions.join(', ')}`,
    text: (rule.Status === 'Enabled' ? '' : 'Disabled. ') + sentence(actions.join('; ') || 'do nothing'),
  };
}

const ages = {
  objects: 'Delete objects',
  versions: 'Delete old versions',
  uploads: 'Abort uploads',
  coldObjects: 'Make objects cold',
  coldVersions: 'Make old versions cold',
} as const;

function AddRule({ bucket, current, onClose }: Editor<readonly LifecycleRule[]>) {
  const [ID] = useState(() => `rule-${crypto.randomUUID().slice(0, 8)}`);
  const [Prefix, setPrefix] = useState('');
  const [days, setDays] = useState({ objects: '', versions: '', uploads: '', coldObjects: '', coldVersions: '' });
  // A user who may not see the placements gets the fields too, and the store explains a refusal.
  const status = useBucket(bucket);
  const mayMove = status === undefined || status.cold !== undefined;
  const rule: LifecycleRule = {
    ID,
    Status: 'Enabled',
    Filter: { Prefix },
    // A marker that hides nothing would count against a quota forever. `Days` removes such markers too.
    ...(days.versions && { Expiration: { ExpiredObjectDeleteMarker: true } }),
    ...(days.objects && { Expiration: { Days: Number(days.objects) } }),
    ...(days.versions && { NoncurrentVersionExpiration: { NoncurrentDays: Number(days.versions) } }),
    ...(days.uploads && { AbortIncompleteMultipartUpload: { DaysAfterInitiation: Number(days.uploads) } }),
    ...(days.coldObjects && { Transitions: [{ Days: Number(days.coldObjects), StorageClass }] }),
    ...(days.coldVersions && {
      NoncurrentVersionTransitions: [{ NoncurrentDays: Number(days.coldVersions), StorageClass }],
    }),
  };
  const deletesData = days.objects + days.versions !== '';
  const movesData = days.coldObjects + days.coldVersions !== '';
  const fields = (kinds: readonly (keyof typeof ages)[], minDays: number) => (
    <Group grow gap="xs" align="flex-end">
      {kinds.map((kind) => (
        <TextInput
          key={kind}
          label={ages[kind]}
          description="after this many days"
          placeholder="Never"
          type="number"
          min={minDays}
          value={days[kind]}
          onChange={(event) => setDays({ ...days, [kind]: event.currentTarget.value })}
        />
      ))}
    </Group>
  );
  return (
    <DocumentDialog
      title="Add a lifecycle rule"
      label="Add rule"
      name="lifecycle"
      value={{ Rules: [...current, rule] }}
      isDisabled={!deletesData && !movesData && days.uploads === ''}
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
      {fields(['objects', 'versions', 'uploads'], 1)}
      {mayMove && fields(['coldObjects', 'coldVersions'], 0)}
      {(deletesData || movesData) && <DryRun bucket={bucket} rule={rule} />}
    </DocumentDialog>
  );
}

/** The dry run reads everything under the prefix, so it waits for a click. */
function DryRun({ bucket, rule }: BucketProps & { readonly rule: LifecycleRule }) {
  const configuration = printDocument('lifecycle', { Rules: [rule] });
  const { data, error, isFetching, refetch } = useQuery({
    queryKey: ['lifecycle dry run', bucket, configuration],
    queryFn: async ({ signal }) => {
      const totals = { delete: { count: 0, bytes: 0 }, move: { count: 0, bytes: 0 } };
      for await (const effect of streamAdmin('explainLifecycle', { bucket, configuration }, signal)) {
        if (effect.kind === 'progress' || effect.action === 'keep') continue;
        const due = totals[effect.action === 'move' ? 'move' : 'delete'];
        due.count += 1;
        due.bytes += effect.bytes;
      }
      return Object.entries(totals)
        .filter(([verb, { count }]) => verb === 'delete' || count > 0)
        .map(([verb, { count, bytes }]) => `${verb} ${counted(count, 'item')} with ${printBytes(bytes)}`)
        .join(', and ');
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
          {data === undefined ? 'The rule also applies to existing objects.' : `Today, this would ${data}.`}
        </Text>
      </Group>
      <ErrorNotice error={error} />
    </>
  );
}
