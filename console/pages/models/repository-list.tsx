/** The repositories of a bucket. Each row loads its own details, so only the visible ones cost requests. */
import { Anchor, Button, Group } from '@mantine/core';
import { Boxes } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import { Link, useLocation } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { printBytes, printCount } from '../../../src/clients/terminal/print.ts';
import { printName, totalBytes } from '../../../src/contracts/hub/browse.ts';
import { type RepositoryPlace, repositoryPrefix } from '../../../src/contracts/hub/layout.ts';
import { useSession } from '../../api/session.ts';
import { BucketInput } from '../../ui/bucket-input.tsx';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Named } from '../../ui/named.tsx';
import { Page, Section } from '../../ui/page.tsx';
import { SearchInput } from '../../ui/search-input.tsx';
import { exportLines, hrefOf } from './address.ts';
import { maxRepositories, usePlaces, useSummary } from './data.ts';
import { Namespaces } from './namespaces.tsx';
import { Saving } from './saving.tsx';
import { Traits } from './traits.tsx';

const maxRows = 50;

export function RepositoryList({ bucket }: { readonly bucket: string }) {
  const [, navigate] = useLocation();
  const chooser = (
    <form action={(form) => navigate(hrefOf((form.get('bucket') as string).trim()))}>
      <Group gap="xs" align="flex-end">
        <BucketInput name="bucket" label="Bucket" defaultValue={bucket} w="11rem" required withAsterisk={false} />
        <Button type="submit" variant="default">
          Open
        </Button>
      </Group>
    </form>
  );
  return (
    <Page title="Models" description="The models and data sets that Hugging Face clients can load." actions={chooser}>
      <Loaded query={usePlaces(bucket)}>
        {(places) =>
          places === null || places.length === 0 ? (
            <FirstModel bucket={bucket} hasBucket={places !== null} />
          ) : (
            <>
              <Repositories bucket={bucket} places={places} />
              <Saving bucket={bucket} prefix="" />
              <Namespaces bucket={bucket} />
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

function FirstModel({ bucket, hasBucket }: { readonly bucket: string; readonly hasBucket: boolean }) {
  const lines = [
    ...(hasBucket ? [] : [sh`copyset mb ${`s3://${bucket}`}`]),
    exportLines(useSession().s3Url, bucket),
    'hf upload team/model ./model',
  ];
  const title = hasBucket ? 'This bucket has no models yet' : 'This bucket does not exist yet';
  return (
    <div className="card">
      <Empty icon={Boxes} title={title} command={lines.join('\n')}>
        {'Any bucket is a Hugging Face Hub: point `HF_ENDPOINT` to it, and upload as usual. If the server runs with ' +
          '`--hub-upstream https://huggingface.co`, the bucket `hub` also fetches every model that a client asks for.'}
      </Empty>
    </div>
  );
}

function Repositories({ bucket, places }: { readonly bucket: string; readonly places: readonly RepositoryPlace[] }) {
  const [search, setSearch] = useState('');
  const found = places.filter((place) => printName(place).toLowerCase().includes(search.trim().toLowerCase()));
  const total = `${places.length >= maxRepositories ? 'at least ' : ''}${printCount(found.length)}`;
  return (
    <Section
      title="Repositories"
      description={found.length > maxRows && `These are the first ${maxRows} of ${total}. Search for the others.`}
      actions={<SearchInput aria-label="Search the repositories" placeholder="Search" onChange={setSearch} />}
      isFlush
    >
      {found.length === 0 ? (
        <Empty icon={Boxes} title="No name contains this text" />
      ) : (
        <DataTable
          label="Repositories"
          columns={columnsOf(bucket)}
          rows={found.slice(0, maxRows)}
          keyOf={repositoryPrefix}
        />
      )}
    </Section>
  );
}

type Summary = Partial<NonNullable<ReturnType<typeof useSummary>['data']>> & { readonly error: Error | null };
type Show = (summary: Summary, place: RepositoryPlace) => ReactNode;

function Cell({
  bucket,
  place,
  show,
}: {
  readonly bucket: string;
  readonly place: RepositoryPlace;
  readonly show: Show;
}) {
  const { data, error } = useSummary(bucket, place);
  return show({ ...data, error }, place);
}

function columnsOf(bucket: string): readonly Column<RepositoryPlace>[] {
  const column = (head: string, show: Show, right = true): Column<RepositoryPlace> => ({
    head,
    cell: (place) => <Cell bucket={bucket} place={place} show={show} />,
    right,
  });
  const name: Show = ({ repository, error }, place) => (
    <Named
      detail={error?.message ?? (repository?.document.aliasOf && `Another name of ${repository.document.aliasOf}`)}
    >
      <Anchor component={Link} href={hrefOf(bucket, { repository: printName(place) })} fw={500}>
        {place.id}
      </Anchor>
    </Named>
  );
  return [
    column('Name', name, false),
    column('Kind', ({ repository }) => repository && <Traits repository={repository} />, false),
    column('Files', ({ commit }) => commit && printCount(commit.files.length)),
    column('Size', ({ commit }) => commit && printBytes(totalBytes(commit.files))),
    column('Changed', ({ commit }) => commit && <Ago ms={Date.parse(commit.createdAt)} />),
  ];
}
