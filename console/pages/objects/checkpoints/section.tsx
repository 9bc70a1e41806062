/** The checkpoints in a folder, and the runs below it. A folder that has neither shows nothing. */
import { Stack } from '@mantine/core';
import { mayMatchBelow, parsePattern } from '../../../../src/base/checkpoints/pattern.ts';
import { shellWord } from '../../../../src/base/shell-word.ts';
import { type CheckpointListing, useCheckpointRules, useCheckpoints } from '../../../api/checkpoints.ts';
import { isDenied } from '../../../api/request.ts';
import { ErrorNotice, Notice } from '../../../ui/notice.tsx';
import { Section } from '../../../ui/page.tsx';
import { s3Url } from '../address.ts';
import { CheckpointTable, RunTable } from './tables.tsx';

type Folder = { readonly bucket: string; readonly folder: string };

export function Checkpoints({ bucket, folder }: Folder) {
  const rules = useCheckpointRules(bucket);
  const hasRule = rules.data?.some(({ pattern }) => mayMatchBelow(parsePattern(pattern), folder)) === true;
  // A tenant may list its checkpoints without being allowed to read the rules.
  return (hasRule || isDenied(rules.error)) && <Listing {...{ bucket, folder, hasRule }} />;
}

function Listing({ bucket, folder, hasRule }: Folder & { readonly hasRule: boolean }) {
  const { data, error } = useCheckpoints(bucket, folder);
  if (data === undefined) return hasRule && !isDenied(error) && <ErrorNotice error={error} />;
  if (data.checkpoints.length === 0 && data.problems.length === 0) return null;
  const url = s3Url({ bucket, key: folder });
  const here = data.checkpoints.filter(({ run }) => url.startsWith(run));
  const below = data.checkpoints.filter(({ run }) => !url.startsWith(run));
  const warnings = warningsOf(data);
  return (
    <Section title="Checkpoints" isFlush>
      {(error !== null || warnings.length > 0) && (
        <Stack gap="xs" px="lg" pb="sm">
          <ErrorNotice error={error} />
          {warnings.map((text) => (
            <Notice key={text} tone="warn">
              {text}
            </Notice>
          ))}
        </Stack>
      )}
      {here.length > 0 && <CheckpointTable bucket={bucket} checkpoints={here} />}
      {below.length > 0 && <RunTable bucket={bucket} checkpoints={below} />}
    </Section>
  );
}

function warningsOf({ checkpoints, problems, next, isFromHome }: CheckpointListing): string[] {
  const warnings = [...problems];
  if (!isFromHome && checkpoints.some(({ durableIn }) => durableIn.length > 0))
    warnings.push('The bucket’s home did not answer in time. It may have newer checkpoints than this site.');
  const conflicting = checkpoints.find(({ keptBecause }) => keptBecause === 'conflict');
  if (conflicting !== undefined)
    warnings.push(
      'Some checkpoints conflict, so they all stay. After a rollback or with two jobs in one folder, delete those ' +
        'that you have given up, each beginning with its last file. ' +
        `If no step was given up, run: copyset checkpoint accept ${shellWord(conflicting.run)}`,
    );
  const changed = checkpoints.findLast(({ state }) => state === 'changed');
  if (changed !== undefined)
    warnings.push(
      'No job resumes from a checkpoint that was written to after its last file, or restored by an undo. ' +
        `If its files belong together, run: copyset checkpoint accept ${shellWord(changed.url)}`,
    );
  if (next !== undefined) warnings.push('There may be more runs than these. Open the folder of a run to see it.');
  return warnings;
}
