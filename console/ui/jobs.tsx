import { Button, Group, Stack, Text } from '@mantine/core';
import { useDidUpdate } from '@mantine/hooks';
import { Fragment, type ReactNode, useRef } from 'react';
import { nameOfJob } from '../../src/clients/terminal/describe-job.ts';
import type { JobProgress } from '../../src/contracts/admin/contract.ts';
import type { FollowedJob } from '../api/jobs.ts';
import { type KeptJob, keyOfJob } from '../api/kept-jobs.ts';
import { Ago } from './data.tsx';
import { JobBar } from './job-bar.tsx';
import { Notice } from './notice.tsx';
import { Section } from './page.tsx';

type Props = {
  /** The jobs that the user has started. They stay until they are dismissed. */
  readonly own: FollowedJob;
  /** The jobs in the status. They include the user's own. */
  readonly running: readonly JobProgress[];
  /** Returns the buttons below a running job. */
  readonly actionsOf?: (job: JobProgress) => ReactNode;
};

const isRunning = ({ progress, isUnknown }: KeptJob) => progress.state === 'running' && !isUnknown;

/** The section with a page's jobs. It is hidden while there are none. */
export function Jobs(props: Props) {
  const { own, running } = props;
  const place = useRef<HTMLDivElement>(null);
  const newest = own.kept[0] && keyOfJob(own.kept[0].progress);
  useDidUpdate(() => void place.current?.scrollIntoView({ block: 'nearest' }), [newest]);
  if (own.kept.length + running.length === 0) return null;
  const isAnyRunning = running.length > 0 || own.kept.some(isRunning);
  return (
    <div ref={place}>
      <Section title="Jobs" description={isAnyRunning && 'A job continues when you leave this page.'}>
        <JobList {...props} />
      </Section>
    </div>
  );
}

/** The jobs without a section of their own. */
export function JobList({ own: { kept, dismiss }, running, actionsOf }: Props) {
  const ownKeys = new Set(kept.map(({ progress }) => keyOfJob(progress)));
  const shown = [
    ...kept.filter(isRunning),
    ...running.filter((job) => !ownKeys.has(keyOfJob(job))).map((progress) => ({ progress })),
  ];
  return (
    <>
      {shown.map((job) => (
        <Fragment key={`${job.progress.node}/${keyOfJob(job.progress)}`}>
          <JobBar {...job} />
          {actionsOf?.(job.progress)}
        </Fragment>
      ))}
      {kept
        .filter((job) => !isRunning(job))
        .map((job) => (
          <EndedJob key={keyOfJob(job.progress)} job={job} onDismiss={() => dismiss(job)} />
        ))}
    </>
  );
}

function EndedJob({ job, onDismiss }: { readonly job: KeptJob; readonly onDismiss: () => void }) {
  const name = nameOfJob(job.progress);
  return (
    <Stack gap={6}>
      {job.isUnknown ? (
        <Notice tone="warn">
          The result of the {name} is unknown. The server may have restarted. The Overview shows what is left to do.
        </Notice>
      ) : (
        <JobBar {...job} />
      )}
      <Group justify="space-between">
        <Text size="xs" c="dimmed">
          Started <Ago ms={job.progress.startedAtMs} />
        </Text>
        <Button variant="default" size="xs" aria-label={`Dismiss the result of the ${name}`} onClick={onDismiss}>
          Dismiss
        </Button>
      </Group>
    </Stack>
  );
}
