/** The files of a commit, and how they differ from those of its parent. */
import { ActionIcon, Anchor, Group, Text } from '@mantine/core';
import { Download } from 'lucide-react';
import { useState } from 'react';
import { Link } from 'wouter';
import { printBytes, printCount, printLine } from '../../../src/clients/terminal/print.ts';
import { type Commit, fileKey, type HubFile } from '../../../src/contracts/hub/documents.ts';
import { urlOf } from '../../api/s3.ts';
import { type Column, DataTable } from '../../ui/data.tsx';
import { Section } from '../../ui/page.tsx';
import { SearchInput } from '../../ui/search-input.tsx';
import { Badge } from '../../ui/state.tsx';
import { hrefOf } from '../objects/address.ts';
import { type Revision, useParent, usePresence } from './data.ts';

const maxRows = 50;
const changeTones = { added: 'good', changed: 'accent', removed: 'bad' } as const;

type Row = HubFile & { readonly change?: keyof typeof changeTones | undefined };

/** Returns the files of the commit and those that it has removed. Changes come first, because few rows are shown. */
function compare({ files }: Commit, parent: Commit | null | undefined): readonly Row[] {
  if (!parent) return files;
  const before = new Map(parent.files.map(({ path, oid }) => [path, oid]));
  const paths = new Set(files.map(({ path }) => path));
  const changeOf = ({ path, oid }: HubFile) =>
    before.has(path) ? (before.get(path) === oid ? undefined : 'changed') : 'added';
  return [
    ...files.map((file): Row => ({ ...file, change: changeOf(file) })),
    ...parent.files.filter(({ path }) => !paths.has(path)).map((file): Row => ({ ...file, change: 'removed' })),
  ].toSorted((left, right) => Number(!left.change) - Number(!right.change));
}

export function Files(revision: Revision) {
  const { commit } = revision;
  const [search, setSearch] = useState('');
  const rows = compare(commit, useParent(revision).data);
  const missing = new Set(usePresence(revision).data?.missing?.map(({ path }) => path));
  const found = rows.filter(({ path }) => path.toLowerCase().includes(search.trim().toLowerCase()));
  const changes = Object.keys(changeTones).flatMap((kind) => {
    const count = rows.filter(({ change }) => change === kind).length;
    return count === 0 ? [] : `${printCount(count)} ${kind}`;
  });
  const sentences = [
    changes.length > 0 && `Since commit ${commit.parent?.slice(0, 8)}: ${changes.join(', ')}.`,
    found.length > maxRows && `These are the first ${maxRows} of ${printCount(found.length)}. Search for the others.`,
    found.length === 0 && (search === '' ? 'This commit has no files.' : 'No name contains this text.'),
  ];
  const searchInput = <SearchInput aria-label="Search the files" placeholder="Search" onChange={setSearch} />;
  return (
    <Section title="Files" description={sentences.filter(Boolean).join(' ')} actions={searchInput} isFlush>
      <DataTable
        label="Files"
        columns={columnsOf(revision, missing)}
        rows={found.slice(0, maxRows)}
        keyOf={({ path }) => path}
      />
    </Section>
  );
}

function columnsOf({ bucket, repository, commit }: Revision, missing: ReadonlySet<string>): readonly Column<Row>[] {
  const keyOf = (row: Row) => fileKey(repository, commit, row);
  const isHere = ({ path, change }: Row) => change !== 'removed' && !missing.has(path);
  const isMirror = repository.document.upstream !== undefined;
  const name = (row: Row) => (
    <Group gap="xs" style={{ overflowWrap: 'anywhere' }}>
      {isHere(row) ? (
        <Anchor component={Link} href={hrefOf(bucket, { key: keyOf(row) })}>
          {printLine(row.path)}
        </Anchor>
      ) : (
        <Text c="dimmed">{printLine(row.path)}</Text>
      )}
      {row.change && <Badge tone={changeTones[row.change]}>{row.change}</Badge>}
      {missing.has(row.path) && (
        <Badge tone={isMirror ? 'neutral' : 'bad'}>{isMirror ? 'not fetched' : 'missing'}</Badge>
      )}
    </Group>
  );
  const download = (row: Row) =>
    isHere(row) && (
      <ActionIcon
        component="a"
        href={urlOf({ bucket, key: keyOf(row) })}
        download
        aria-label={`Download ${printLine(row.path)}`}
        {...{ variant: 'subtle', color: 'gray', c: 'dimmed', size: 24, display: 'flex', ml: 'auto' }}
      >
        <Download size={15} />
      </ActionIcon>
    );
  return [
    { head: 'File', cell: name },
    { head: 'Size', cell: ({ size }) => printBytes(size), right: true },
    { head: 'Download', cell: download, right: true, isHeadHidden: true },
  ];
}
