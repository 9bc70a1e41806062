/** Answers "is my data safe, and where?" at a glance. */
import { Box, Button, Group, Text } from '@mantine/core';
import { ScanSearch, ShieldAlert, ShieldCheck, ShieldQuestionMark, ShieldX } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { streamAdmin, useStatus } from '../../api/admin.ts';
import { type FollowedJob, useJob } from '../../api/jobs.ts';
import { isDenied } from '../../api/request.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Ago } from '../../ui/data.tsx';
import { Jobs } from '../../ui/jobs.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { ErrorNotice } from '../../ui/notice.tsx';
import { Page } from '../../ui/page.tsx';
import { Capacity } from './capacity.tsx';
import { FirstSteps } from './first-steps.tsx';
import { Problems } from './problems.tsx';
import { Protection } from './protection.tsx';
import { Traffic } from './traffic.tsx';

export function OverviewPage() {
  const query = useStatus();
  const scrub = useJob({ ofAllPages: true });
  const { data, error, dataUpdatedAt } = query;
  // An earlier "safe" must not stay on the screen when nobody can confirm it any more.
  if (data !== undefined && error !== null && !isDenied(error))
    return (
      <Page title="Overview">
        <Headline safety="unknown" summary="The state of your data is unknown.">
          The last report arrived <Ago ms={dataUpdatedAt} />. This page keeps trying.
        </Headline>
        <ErrorNotice error={error} />
      </Page>
    );
  return (
    <Page title="Overview" actions={<ScrubButton job={scrub} />}>
      <Loaded query={query}>
        {(status) => (
          <>
            <Headline safety={status.safety} summary={status.summary} hasReservations={status.problems.length > 0}>
              {status.survives?.summary}
            </Headline>
            <Problems status={status} />
            <Jobs own={scrub} running={status.jobs} />
            <FirstSteps />
            <Protection status={status} />
            <Capacity status={status} />
            <Traffic />
          </>
        )}
      </Loaded>
    </Page>
  );
}

const looks = {
  safe: { tone: 'good', Icon: ShieldCheck },
  exposed: { tone: 'warn', Icon: ShieldAlert },
  degraded: { tone: 'warn', Icon: ShieldAlert },
  unknown: { tone: 'warn', Icon: ShieldQuestionMark },
  lost: { tone: 'bad', Icon: ShieldX },
};

type HeadlineProps = Pick<StoreStatus, 'safety' | 'summary'> & {
  /** The server also reports `safe` for a store that has problems. */
  readonly hasReservations?: boolean;
  readonly children: ReactNode;
};

function Headline({ safety, summary, hasReservations, children }: HeadlineProps) {
  const { tone, Icon } = looks[safety === 'safe' && hasReservations ? 'degraded' : safety];
  return (
    <Group className="card" data-tone={tone} wrap="nowrap" gap="lg" p="lg">
      <div className="symbol">
        <Icon size={26} aria-hidden />
      </div>
      <Box miw={0}>
        <Text size="xl" fw={600} lh={1.35} role="status" aria-label="Safety">
          {summary}
        </Text>
        {children && (
          <Text c="dimmed" mt={2}>
            {children}
          </Text>
        )}
      </Box>
    </Group>
  );
}

function ScrubButton({ job }: { readonly job: FollowedJob }) {
  const [isOpen, setOpen] = useState(false);
  if (!useCan('admin:scrub')) return null;
  return (
    <>
      <Button variant="default" leftSection={<ScanSearch size={16} />} onClick={() => setOpen(true)}>
        Verify all copies
      </Button>
      {isOpen && (
        <ActionDialog
          title="Verify all copies"
          label="Start"
          command="copyset scrub"
          run={() => job.start((signal) => streamAdmin('scrub', {}, signal))}
          onClose={() => setOpen(false)}
        >
          <Text>
            A scrub reads every copy on every volume, and repairs damaged ones. The store keeps serving meanwhile.
          </Text>
        </ActionDialog>
      )}
    </>
  );
}
