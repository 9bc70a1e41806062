/** The checkpoints of the run in a folder, and the runs below it. A folder that has neither shows nothing. */
import { Stack, Text } from '@mantine/core';
import { useMemo } from 'react';
import { counted } from '../../../../src/base/text/counted.ts';
import { printBytes, printCount } from '../../../../src/clients/terminal/print.ts';
import { ownFolder } from '../../../../src/contracts/checkpoints/commit-keys.ts';
import type { LatestCheckpoint, Uncommitted } from '../../../../src/contracts/checkpoints/contract.ts';
import { mayMatchBelow, parsePattern, runOf } from '../../../../src/contracts/checkpoints/pattern.ts';
import { type CheckpointListing, useCheckpointRules, useCheckpoints } from '../../../api/checkpoints.ts';
import { ErrorNotice, ListNotice, Notice } from '../../../ui/notice.tsx';
import { Section } from '../../../ui/page.tsx';
import { sentence } from '../../../ui/prose.tsx';
import { keyOf, nameOf, s3Url } from '../address.ts';
import { useListing } from '../object-list.tsx';
import { CheckpointTable, RunTable } from './tables.tsx';

type Folder = { readonly bucket: string; readonly folder: string };

type FolderRuns = {
  readonly data: CheckpointListing | undefined;
  readonly error: Error | null;
  /** The keys of the checkpoints that the section lists. */
  readonly shown: ReadonlySet<string>;
};

/** The server passes over every object of a folder to find its runs, so it is asked only if there may be some. */
export function useFolderRuns({ bucket, folder }: Folder): FolderRuns {
  const first = useListing({ bucket, prefix: folder, withDeleted: false }).data?.pages[0];
  const rules = useCheckpointRules(bucket).data ?? [];
  const hasCommits = first?.folders.includes(folder + ownFolder) === true;
  const hasRule = rules
    .map(({ pattern }) => parsePattern(pattern))
    .some((pattern) => mayMatchBelow(pattern, folder) && (runOf(pattern, folder) ?? folder) === folder);
  const mayBeParent =
    first !== undefined && first.folders.length > (first.next === undefined ? 0 : first.objects.length);
  const enabled = first !== undefined && (hasCommits || hasRule || mayBeParent);
  const { data, error } = useCheckpoints(bucket, folder, { enabled, hasCommits });
  const shown = useMemo(
    () => new Set(data?.checkpoints.filter(({ run }) => keyOf(run) === folder).map(({ url }) => keyOf(url))),
    [data, folder],
  );
  return { data, shown, error: hasCommits || hasRule || data?.runs.length ? error : null };
}

export function Checkpoints({ bucket, folder, data, error }: Folder & FolderRuns) {
  if (data === undefined || data.runs.length === 0) return <ErrorNotice error={error} />;
  const url = s3Url({ bucket, key: folder });
  const run = data.runs.find((each) => each.url === url);
  const here = data.checkpoints.filter((each) => each.run === url);
  const below = data.runs.filter((each) => each !== run);
  const warnings = [
    data.isHomeSilent && 'The bucket’s home did not answer in time. It may have newer checkpoints than this site.',
    run?.problem,
    data.next !== undefined && 'There may be more than these. `copyset checkpoint ls` lists all.',
  ].filter((text) => typeof text === 'string');
  return (
    <Section title="Checkpoints" isFlush>
      <Stack gap="xs" px="lg" pb={run !== undefined || warnings.length > 0 || error !== null ? 'sm' : 0}>
        <ErrorNotice error={error} />
        {run !== undefined && <Resumption latest={run.latest} />}
        {warnings.map((text) => (
          <Notice key={text} tone="warn">
            {sentence(text)}
          </Notice>
        ))}
        {run !== undefined && run.uncommitted.files > 0 && <Text>{describeUncommitted(run.uncommitted)}</Text>}
      </Stack>
      {here.length > 0 && <CheckpointTable bucket={bucket} checkpoints={here} />}
      {below.length > 0 && <RunTable bucket={bucket} folder={folder} runs={below} checkpoints={data.checkpoints} />}
    </Section>
  );
}

/** Says what `copyset checkpoint latest` would answer. */
function Resumption({ latest }: { readonly latest: LatestCheckpoint }) {
  switch (latest.outcome) {
    case 'found': {
      const { checkpoint, warnings } = latest;
      const title = `A job would resume from step ${printCount(checkpoint.step)}.`;
      return <ListNotice tone={warnings.length > 0 ? 'warn' : 'good'} title={title} items={warnings.map(sentence)} />;
    }
    case 'unclear':
      return <ListNotice tone="bad" title="No job can resume." items={[sentence(latest.problem)]} />;
    case 'ask-home':
      return <Notice tone="warn">This site has no checkpoint from which a job could resume.</Notice>;
    case 'none':
      return <Notice>A job would start from scratch.</Notice>;
  }
}

const namedEntries = 3;

function describeUncommitted({ files, bytes, entries, isPartial }: Uncommitted): string {
  const names = entries.slice(0, namedEntries).map(({ url }) => nameOf(keyOf(url)) + (url.endsWith('/') ? '/' : ''));
  const where = [...names, ...(entries.length > namedEntries ? ['…'] : [])].join(', ');
  const amount = `${isPartial ? 'at least ' : ''}${printBytes(bytes)} in ${counted(files, 'file')}`;
  return `Not committed: ${amount} (${where}). No rule deletes such files.`;
}
