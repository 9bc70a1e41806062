import { Stack, Text } from '@mantine/core';
import { describeProgress, fractionDone } from '../../src/clients/terminal/describe-job.ts';
import type { BackupProgress } from '../../src/contracts/admin/backup-service.ts';
import { withVolumeNames } from '../../src/contracts/admin/volume-names.ts';
import { useStatus } from '../api/admin.ts';
import { ErrorNotice, Notice } from './notice.tsx';
import { sentence } from './prose.tsx';
import { Meter } from './state.tsx';

type Props = {
  readonly progress: BackupProgress | undefined;
  /** The number of all findings, if `progress` has only the first ones. */
  readonly findingCount?: number;
  readonly error?: unknown;
};

/** The progress of a job, or how it ended. */
export function JobBar({ progress, findingCount = 0, error }: Props) {
  const volumes = useStatus().data?.volumes ?? [];
  if (progress === undefined || error !== undefined) return <ErrorNotice error={error} />;
  const { state, findings = [], result } = progress;
  const text = sentence(withVolumeNames(describeProgress(progress), volumes));
  const found = findings.map(({ where, problem }) => withVolumeNames(`${where}: ${problem}`, volumes));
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
      {result && <Text>{result.summary}</Text>}
      {[...new Set([...(result?.warnings ?? []), ...found])].map((finding) => (
        <Notice key={finding} tone="warn">
          {finding}
        </Notice>
      ))}
      {findingCount > findings.length && <Text c="dimmed">And {findingCount - findings.length} more findings.</Text>}
    </Stack>
  );
}
