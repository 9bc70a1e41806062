import type { ReactNode } from 'react';
import { Fragment, useEffect, useRef } from 'react';
import type { JobProgress } from '../../src/contracts/admin/contract.ts';
import type { FollowedJob } from '../api/admin.ts';
import { JobBar } from './job-bar.tsx';
import { Section } from './page.tsx';

type Props = {
  /** The job that the user has started on this page. It stays visible when it has ended. */
  readonly own: Pick<FollowedJob<JobProgress>, 'progress' | 'error'>;
  /** The jobs in the status. They include the user's own, also after a reload. */
  readonly running: readonly JobProgress[];
  /** Returns the buttons below a running job. */
  readonly actionsOf?: (job: JobProgress) => ReactNode;
  readonly children?: ReactNode;
};

/** The section with a page's jobs. It is hidden while there are none. */
export function Jobs({ own: { progress, error }, running, actionsOf, children }: Props) {
  const place = useRef<HTMLDivElement>(null);
  const ownId = progress?.id;
  useEffect(() => {
    if (ownId !== undefined) place.current?.scrollIntoView({ block: 'nearest' });
  }, [ownId]);
  const others = running.filter(({ id, node }) => id !== ownId || node !== progress?.node);
  const isAnyRunning = others.length > 0 || progress?.state === 'running';
  if (progress === undefined && error === undefined && others.length === 0) return null;
  return (
    <div ref={place}>
      <Section title="Jobs" description={isAnyRunning && 'A job continues when you leave this page.'}>
        <JobBar progress={progress} error={error} />
        {progress?.state === 'running' && actionsOf?.(progress)}
        {children}
        {others.map((job) => (
          <Fragment key={`${job.node}/${job.id}`}>
            <JobBar progress={job} />
            {actionsOf?.(job)}
          </Fragment>
        ))}
      </Section>
    </div>
  );
}
