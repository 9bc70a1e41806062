/** The commits that led to a revision, with their branches and tags. */
import { Anchor, Box, Button, Group } from '@mantine/core';
import { useState } from 'react';
import { Link } from 'wouter';
import { printBytes, printLine } from '../../../src/clients/terminal/print.ts';
import { printName, refsTo, totalBytes } from '../../../src/contracts/hub/browse.ts';
import type { CommitDocument } from '../../../src/contracts/hub/documents.ts';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Named } from '../../ui/named.tsx';
import { Section } from '../../ui/page.tsx';
import { Badge } from '../../ui/state.tsx';
import { hrefOf } from './address.ts';
import { type Revision, useHistory } from './data.ts';

export function History(revision: Revision) {
  const { bucket, repository } = revision;
  const [count, setCount] = useState(10);
  const history = useHistory(revision, count);
  const title = (commit: CommitDocument) => (
    <Box miw="10rem">
      <Named detail={printLine([commit.id.slice(0, 8), commit.author].filter(Boolean).join(' by '))}>
        <Anchor
          component={Link}
          href={hrefOf(bucket, { repository: printName(repository), revision: commit.id })}
          style={{ overflowWrap: 'anywhere' }}
        >
          {printLine(commit.title) || 'No title'}
        </Anchor>
      </Named>
    </Box>
  );
  const refs = ({ id }: CommitDocument) => (
    <Group gap={4} maw="16rem" style={{ overflow: 'hidden' }}>
      {[...new Set(refsTo(repository.document, id))].map((name) => (
        <Badge key={name} tone="accent">
          {printLine(name)}
        </Badge>
      ))}
    </Group>
  );
  const columns: readonly Column<CommitDocument>[] = [
    { head: 'Commit', cell: title },
    { head: 'Branches and tags', cell: refs },
    { head: 'Size', cell: ({ total, files = [] }) => printBytes(total?.bytes ?? totalBytes(files)), right: true },
    { head: 'Created', cell: ({ createdAt }) => <Ago ms={Date.parse(createdAt)} />, right: true },
  ];
  const more = history.data?.hasMore && (
    <Button variant="default" size="xs" onClick={() => setCount(2 * count)}>
      Show older commits
    </Button>
  );
  const description = repository.document.upstream && 'A mirror has only the commits that clients have asked for.';
  return (
    <Section title="History" description={description} actions={more} isFlush>
      <Loaded query={history}>
        {({ commits }) => <DataTable label="Commits" columns={columns} rows={commits} keyOf={({ id }) => id} />}
      </Loaded>
    </Section>
  );
}
