import { Stack, Text } from '@mantine/core';
import { describeProgress, fractionDone } from '../../src/clients/terminal/describe-job.ts';
import type { JobProgress } from '../../src/contracts/admin/contract.ts';
import { withVolumeNames } from '../../src/contracts/admin/volume-names.ts';
import { useStatus } from '../api/admin.ts';
import { ErrorNotice, Notice } from './notice.tsx';
import { sentence } from './prose.tsx';
import { Meter } from './state.tsx';

const maxFindings = 5;

/** The progress of a job, or how it ended. It takes the result of `useJob`, or one of the jobs in the status. */
export function JobBar({ progress, error }: { readonly progress: JobProgress | undefined; readonly error?: unknown }) {
  const volumes = useStatus().data?.volumes ?? [];
  if (progress === undefined) return <ErrorNotice error={error} />;
  const { state, findings = [] } = progress;
  const text = sentence(withVolumeNames(describeProgress(progress), volumes));
  const found = findings
    .slice(0, maxFindings)
    .map(({ where, problem }) => withVolumeNames(`${where}: ${problem}`, volumes));
  return (
    <Stack gap={6}>
      {state === 'running' ? (
        <>
          <Text>{text}</Text>
          <Meter fraction={fractionDone(progress)} label={text} />
        </>
      ) : (
        <div role="status">
          <Notice tone={state === 'done' ? 'good' : 'bad'}>{text}</Notice>
        </div>
      )}
      {[...new Set(found)].map((finding) => (
        <Notice key={finding} tone="warn">
          {finding}
        </Notice>
      ))}
      {findings.length > maxFindings && <Text c="dimmed">And {findings.length - maxFindings} more findings.</Text>}
    </Stack>
  );
}
