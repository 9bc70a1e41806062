/** One revision of a repository. */
import { Anchor, Group, NativeSelect, Stack } from '@mantine/core';
import { Boxes } from 'lucide-react';
import { Link, useLocation } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printLine } from '../../../src/clients/terminal/print.ts';
import {
  type BucketReader,
  findRepository,
  parseName,
  printName,
  readRevision,
  refsTo,
  totalBytes,
} from '../../../src/contracts/hub/browse.ts';
import { hasPrefix } from '../../../src/contracts/hub/documents.ts';
import { repositoryPrefix, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { useBucket } from '../../api/buckets.ts';
import { useSession } from '../../api/session.ts';
import { Command } from '../../ui/command.tsx';
import { Ago } from '../../ui/data.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Figures } from '../../ui/figures.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Page, Section } from '../../ui/page.tsx';
import { Snippets } from '../../ui/snippets.tsx';
import { exportLines, hrefOf } from './address.ts';
import { Card, useCard } from './card.tsx';
import { type Revision, useHub, usePresence } from './data.ts';
import { Files } from './files.tsx';
import { History } from './history.tsx';
import { pythonLines } from './python.ts';
import { Saving } from './saving.tsx';
import { Traits } from './traits.tsx';

type Props = { readonly bucket: string; readonly name: string; readonly revision: string | undefined };

async function load(reader: BucketReader, { name, revision }: Props) {
  const parsed = parseName(name);
  const repository = parsed && (await findRepository(reader, parsed));
  if (repository === undefined) return {};
  return { repository, commit: await readRevision(reader, repository, revision) };
}

export function RepositoryView(props: Props) {
  const { bucket, name, revision } = props;
  const query = useHub(bucket, ['revision', name, revision], (reader) => load(reader, props));
  const { repository, commit } = query.data ?? {};
  const shown = repository && commit && { bucket, repository, commit };
  const above = (
    <Group gap="sm">
      <Anchor component={Link} href={hrefOf(bucket)} c="dimmed">
        All repositories
      </Anchor>
      {repository && <Traits repository={repository} />}
    </Group>
  );
  const upstream = repository?.document.upstream;
  return (
    <Page
      title={repository?.id ?? printLine(name)}
      above={above}
      description={upstream && `Fetched from ${printLine(upstream)}`}
      actions={shown && <RevisionChooser {...shown} chosen={revision} />}
    >
      <Loaded query={query}>
        {() =>
          shown ? (
            <Stack key={shown.commit.id} gap="lg">
              <Summary {...shown} />
              <Card {...shown} />
              <Usage {...shown} />
              <Files {...shown} />
              <Saving bucket={bucket} prefix={repositoryPrefix(shown.repository)} />
              <History {...shown} />
            </Stack>
          ) : (
            <Empty icon={Boxes} title={`There is no such ${repository ? 'revision' : 'repository'}`}>
              It does not exist in this bucket, or you may not read it.
            </Empty>
          )
        }
      </Loaded>
    </Page>
  );
}

function RevisionChooser({ bucket, repository, commit, chosen }: Revision & { readonly chosen: string | undefined }) {
  const [, navigate] = useLocation();
  const { branches, tags } = repository.document;
  const names = refsTo(repository.document, commit.id);
  const value = names.find((name) => name === (chosen ?? 'main')) ?? names[0] ?? commit.id;
  const groups = [
    { group: 'Branches', items: branches.map(({ name }) => name) },
    { group: 'Tags', items: tags.map(({ name }) => name) },
    { group: 'Commit', items: names.length > 0 ? [] : [{ value, label: commit.id.slice(0, 8) }] },
  ];
  return (
    <NativeSelect
      label="Branch or tag"
      w="13rem"
      data={groups.filter(({ items }) => items.length > 0)}
      value={value}
      onChange={({ target }) => navigate(hrefOf(bucket, { repository: printName(repository), revision: target.value }))}
    />
  );
}

function Summary(revision: Revision) {
  const { bucket, repository, commit } = revision;
  const { missing = [], sites, isDamaged } = usePresence(revision).data ?? {};
  const others = useBucket(bucket)?.sites?.filter((site) => !sites?.includes(site)) ?? [];
  const unconfirmed = others.length > 0 ? `Not confirmed for ${others.join(', ')}` : 'Stored durably there';
  const figures = [
    { name: 'Commit', value: commit.id.slice(0, 8), detail: <Ago ms={Date.parse(commit.createdAt)} /> },
    { name: 'Size', value: printBytes(totalBytes(commit.files)), detail: counted(commit.files.length, 'file') },
    isDamaged
      ? { name: 'State', value: 'Damaged', detail: 'Downloads of this commit fail' }
      : {
          name: missing.length > 0 ? 'Stored files are safe in' : 'Safe in',
          value: sites === undefined ? '…' : sites.join(', ') || 'This site',
          detail: sites && (sites.length === 0 ? 'The bucket is not replicated' : unconfirmed),
        },
  ];
  const lack = `${counted(missing.length, 'file')} (${printBytes(totalBytes(missing))})`;
  const pull = sh`copyset hub pull ${`${printName(repository)}@${commit.id}`} --bucket ${bucket}`;
  return (
    <>
      <Figures figures={figures} />
      {isDamaged && (
        <Notice tone="bad">
          The bucket lacks {lack} of this commit, because objects were deleted or replaced. Restore them, or upload a
          new commit.
        </Notice>
      )}
      {missing.length > 0 && repository.document.upstream !== undefined && (
        <Notice tone="accent">
          <Stack gap="xs">
            <div>
              The mirror still lacks {lack}. Hugging Face clients make it fetch what they need, but S3 clients do not.
              This command completes the revision:
            </div>
            <Command>{pull}</Command>
          </Stack>
        </Notice>
      )}
    </>
  );
}

function Usage(revision: Revision) {
  const { bucket, repository, commit } = revision;
  const { details } = useCard(revision);
  const { s3Url } = useSession();
  const { id, type } = repository;
  const snippets = {
    Python: details === undefined ? '…' : pythonLines(revision, details),
    ...(type !== 'kernels' && {
      'Command line': sh`hf download ${id} --revision ${commit.id}` + (type === 'models' ? '' : ' --repo-type dataset'),
    }),
    // The command fills the prefix of a large revision.
    'S3 prefix': hasPrefix(commit)
      ? `s3://${bucket}/${revisionPrefix(repository, commit.id)}`
      : sh`copyset hub path ${`${printName(repository)}@${commit.id}`} --bucket ${bucket}`,
  };
  return (
    <Section title="Use this revision" description="Point your Hugging Face clients to this bucket, and load as usual.">
      <Command label="settings">{exportLines(s3Url, bucket)}</Command>
      <Snippets snippets={snippets} />
    </Section>
  );
}
