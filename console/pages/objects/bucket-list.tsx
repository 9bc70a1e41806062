/** The buckets. A user who may not list them sees the places that the policies name, and can type a name. */

import { Anchor, Button, Group, Text, TextInput } from '@mantine/core';
import { Database, Folder, Plus } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import { Link, useLocation } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { describeFork } from '../../../src/clients/terminal/describe-fork.ts';
import { printBytes, printCount, printLine } from '../../../src/clients/terminal/print.ts';
import { describeMissing } from '../../../src/contracts/admin/backup-service.ts';
import type { BucketStatus } from '../../../src/contracts/admin/contract.ts';
import { callAdmin } from '../../api/admin.ts';
import { useBuckets } from '../../api/buckets.ts';
import { s3, s3Xml, useS3 } from '../../api/s3.ts';
import { useCan, useSession } from '../../api/session.ts';
import { textOf } from '../../api/xml.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Page, Section } from '../../ui/page.tsx';
import { RedundancySelect, redundancyFlag, redundancyInput } from '../../ui/redundancy.tsx';
import { Badge } from '../../ui/state.tsx';
import { hrefOf } from './address.ts';
import { approximate, sizesByPlacement } from './bucket-size.ts';

export function BucketList() {
  const [isCreating, setCreating] = useState(false);
  const [seesStatus, seesNames] = [useCan('admin:listBuckets'), useCan('s3:ListAllMyBuckets')];
  const mayCreate = [useCan('admin:createBucket', { bucket: '*' }), useCan('s3:CreateBucket', { bucket: '*' })];
  const create = mayCreate.includes(true) && (
    <Button leftSection={<Plus size={16} />} onClick={() => setCreating(true)}>
      Create bucket
    </Button>
  );
  return (
    <Page title="Objects" description="Choose a bucket to see what it holds." actions={create}>
      {seesStatus && <BucketStatuses />}
      {seesStatus === false && seesNames && <BucketNames />}
      {seesStatus === false && seesNames === false && <Places />}
      {isCreating && <CreateBucket isAdmin={mayCreate[0] === true} onClose={() => setCreating(false)} />}
    </Page>
  );
}

type Named = Pick<BucketStatus, 'name' | 'createdAtMs' | 'fork' | 'incompleteRestore'>;

function BucketTable<Row extends Named>(props: {
  readonly prefix: string;
  readonly rows: readonly Row[];
  readonly details: readonly Column<Row>[];
}) {
  if (props.prefix !== '' && props.rows.length === 0) return <Text c="dimmed">No bucket has such a name.</Text>;
  const columns: readonly Column<Row>[] = [
    {
      head: 'Bucket',
      cell: ({ name, fork, incompleteRestore }) => (
        <>
          <PlaceLink href={hrefOf(name)} icon={<Database size={16} aria-hidden />} text={name} />
          {incompleteRestore && <Badge tone="bad">restored, but {describeMissing(incompleteRestore)}</Badge>}
          {fork && (
            <Text size="xs" c="dimmed">
              {describeFork(fork)}
            </Text>
          )}
        </>
      ),
    },
    ...props.details,
    { head: 'Created', cell: ({ createdAtMs }) => <Ago ms={createdAtMs} />, right: true },
  ];
  return (
    <div className="card">
      {props.rows.length > 0 ? (
        <DataTable label="Buckets" columns={columns} rows={props.rows} keyOf={({ name }) => name} />
      ) : (
        <Empty icon={Database} title="There are no buckets yet" command="copyset mb s3://models">
          A bucket holds objects, and decides how many copies they have. Create one for each project or data set.
        </Empty>
      )}
    </div>
  );
}

function PlaceLink({ href, icon, text }: { readonly href: string; readonly icon: ReactNode; readonly text: string }) {
  return (
    <Anchor component={Link} href={href} className="entry-link">
      {icon}
      <span>{text}</span>
    </Anchor>
  );
}

function Size({ status }: { readonly status: BucketStatus }) {
  const { usedBytes = 0, quotaBytes, countedAtMs } = status;
  const sizes = sizesByPlacement(status);
  return (
    <div title={countedAtMs === undefined ? undefined : `Counted at ${new Date(countedAtMs).toLocaleString()}`}>
      {approximate(status, printBytes(usedBytes))}
      {quotaBytes !== undefined && <Text span c="dimmed">{` of ${printBytes(quotaBytes)}`}</Text>}
      {sizes && <Text size="xs" c="dimmed">{`${sizes.ordinary} ordinary, ${sizes.cold} cold`}</Text>}
    </div>
  );
}

const statusColumns: readonly Column<BucketStatus>[] = [
  { head: 'Objects', cell: (bucket) => approximate(bucket, printCount(bucket.objects ?? 0)), right: true },
  {
    head: 'Size',
    cell: (bucket) => <Size status={bucket} />,
    right: true,
  },
  {
    head: 'Copies',
    cell: ({ copies, erasure, cold }) => (
      <>
        {erasure ?? copies}
        {cold && <Text size="xs" c="dimmed">{`cold: ${cold.erasure ?? cold.copies}`}</Text>}
      </>
    ),
    right: true,
  },
  {
    head: 'Sites',
    cell: ({ sites }) => (
      <Group gap={4}>
        {sites?.map((site, at) => (
          <Badge key={site} tone={at === 0 ? 'accent' : 'neutral'}>
            {at === 0 ? `${site} (home)` : site}
          </Badge>
        )) ?? <Text c="dimmed">Only here</Text>}
      </Group>
    ),
  },
];

const pageSize = 100;

type SearchProps = {
  readonly prefix: string;
  readonly found: number | undefined;
  readonly onChange: (prefix: string) => void;
};

/** The field appears only if the buckets fill a page. */
function BucketSearch({ prefix, found, onChange }: SearchProps) {
  const [isUsed, setUsed] = useState(false);
  if (!isUsed && found !== pageSize) return null;
  return (
    <TextInput
      label="Name begins with"
      description={`The list shows the first ${pageSize} buckets that match.`}
      value={prefix}
      onChange={({ target }) => {
        setUsed(true);
        onChange(target.value.trim());
      }}
      autoComplete="off"
      w="22rem"
    />
  );
}

function BucketStatuses() {
  const [prefix, setPrefix] = useState('');
  const query = useBuckets(prefix, pageSize);
  return (
    <>
      <BucketSearch prefix={prefix} found={query.data?.length} onChange={setPrefix} />
      <Loaded query={query}>
        {(buckets) => (
          <>
            <BucketTable prefix={prefix} rows={buckets} details={statusColumns} />
            {buckets.length > 0 && (
              <Text size="xs" c="dimmed">
                Numbers and sizes include old versions, but not the copies.
              </Text>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

function BucketNames() {
  const [prefix, setPrefix] = useState('');
  const query = { prefix, 'max-buckets': String(pageSize) };
  const names = useS3({ action: 's3:ListAllMyBuckets' }, query, async (signal) =>
    [...(await s3Xml('GET', { query, signal })).getElementsByTagName('Bucket')].map((bucket) => ({
      name: textOf(bucket, 'Name'),
      createdAtMs: Date.parse(textOf(bucket, 'CreationDate')),
    })),
  );
  return (
    <>
      <BucketSearch prefix={prefix} found={names.data?.length} onChange={setPrefix} />
      <Loaded query={names}>{(rows) => <BucketTable prefix={prefix} rows={rows} details={[]} />}</Loaded>
    </>
  );
}

function Places() {
  const [, navigate] = useLocation();
  const open = (form: FormData) => {
    const [bucket = '', ...path] = (form.get('place') as string)
      .trim()
      .replace(/^s3:\/\//, '')
      .split('/');
    navigate(hrefOf(bucket, { prefix: path.join('/') }));
  };
  return (
    <Section
      title="Your places"
      description="You may not list all buckets, but you can open those that you have access to."
    >
      {useSession().places.map(({ bucket, prefix }) => (
        <PlaceLink
          key={`${bucket}/${prefix}`}
          href={hrefOf(bucket, { prefix })}
          icon={prefix === '' ? <Database size={16} aria-hidden /> : <Folder size={16} aria-hidden />}
          text={printLine(prefix === '' ? bucket : `${bucket}/${prefix}`)}
        />
      ))}
      <form action={open}>
        <Group gap="xs" align="flex-end">
          <TextInput
            name="place"
            label="Bucket or folder"
            placeholder="bucket/folder/"
            w="22rem"
            required
            withAsterisk={false}
          />
          <Button type="submit" variant="default">
            Open
          </Button>
        </Group>
      </form>
    </Section>
  );
}

/** Only the admin API can choose the number of copies or an erasure code. */
function CreateBucket({ isAdmin, onClose }: { readonly isAdmin: boolean; readonly onClose: () => void }) {
  const [, navigate] = useLocation();
  const [bucket, setBucket] = useState('');
  const [redundancy, setRedundancy] = useState('');
  const run = async () => {
    if (isAdmin) await callAdmin('createBucket', { bucket, ...redundancyInput(redundancy) });
    else await s3('PUT', { bucket });
    navigate(hrefOf(bucket));
  };
  const name = bucket || 'NAME';
  const command = redundancy
    ? sh`copyset bucket create ${name} ` + redundancyFlag(redundancy)
    : sh`copyset mb ${`s3://${name}`}`;
  return (
    <ActionDialog title="Create a bucket" label="Create" isDisabled={bucket === ''} {...{ command, run, onClose }}>
      <TextInput
        label="Name"
        description="3 to 63 lowercase letters, digits, dots and hyphens"
        value={bucket}
        onChange={(event) => setBucket(event.currentTarget.value.trim())}
        autoComplete="off"
        data-autofocus
      />
      {isAdmin && <RedundancySelect value={redundancy} onChange={setRedundancy} isNew />}
    </ActionDialog>
  );
}
