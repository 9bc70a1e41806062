/** The dialogs of a failover and a failback. Each shows the current plan, and carries out only that one. */

import { Checkbox, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { keyOfStep } from '../../../src/clients/terminal/describe-failover.ts';
import {
  type FailoverMode,
  type FailoverReport,
  type FailoverStep,
  needsForce,
  outlineOfPlan,
} from '../../../src/contracts/admin/failover-service.ts';
import type { TakeOver } from '../../../src/contracts/admin/replication-status.ts';
import { callAdmin, streamAdmin } from '../../api/admin.ts';
import { queryClient } from '../../api/query-client.ts';
import { ApiError } from '../../api/request.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Notice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';
import { Plan, Result } from './failover-steps.tsx';
import { useWhenSitesChange } from './situation.tsx';

type Closable = { readonly onClose: () => void };

export function SiteFailoverDialog({ from, onClose }: { readonly from: string } & Closable) {
  return (
    <PlanDialog
      title={`Take over from site ${from}`}
      label="Take over"
      noun="failover"
      command={sh`copyset failover --from ${from}`}
      confirmName={from}
      ifEmpty={`Nothing in the sites that answer depends on site ${from}.`}
      call={(mode, signal) => streamAdmin('failOver', { from, ...mode }, signal)}
      onClose={onClose}
    />
  );
}

export function BucketFailoverDialog({
  bucket,
  self,
  onClose,
}: Readonly<Record<'bucket' | 'self', string>> & Closable) {
  return (
    <PlanDialog
      title={`Fail over ${bucket} to site ${self}`}
      label="Move the home"
      noun="failover"
      command={sh`copyset failover ${bucket}`}
      confirmName={bucket}
      call={(mode, signal) => moveBucket(bucket, mode, signal)}
      onClose={onClose}
    />
  );
}

/** Uses the operations for single buckets, which a key that is no administrator may call. They take no plan's id. */
async function* moveBucket(bucket: string, { dryRun, planId }: FailoverMode, signal?: AbortSignal) {
  const stepOf = (takeOver: TakeOver, result: FailoverStep['result']): FailoverStep => {
    const { from, to, kind } = takeOver;
    return { what: 'bucket', name: bucket, from, to, kind, result, takeOver };
  };
  const preview = await callAdmin('previewTakeOver', { bucket }, signal);
  const steps = [stepOf(preview, 'previewed')];
  yield { isPlan: true, steps, planId: outlineOfPlan(steps) };
  if (dryRun === true) return;
  if (planId !== outlineOfPlan(steps))
    throw new ApiError(409, 'conflict', 'Nothing was done, because the plan has changed', 'read the new plan');
  // A user who has accepted the end of some uploads has not accepted a failover without the home.
  const force = preview.kind === 'forced';
  const done = await callAdmin('takeOverBucket', { bucket, force, abortsUploads: steps.some(needsForce) }, signal);
  yield { isPlan: false, steps: [{ ...stepOf(done, 'done'), from: preview.from }] };
}

export function FailbackDialog({ self, onClose }: { readonly self: string } & Closable) {
  const [stay, setStay] = useState(false);
  return (
    <PlanDialog
      title={`Bring site ${self} back`}
      label="Fail back"
      noun="failback"
      command={stay ? 'copyset failback --stay' : 'copyset failback'}
      confirmName={self}
      ifEmpty="The other sites have nothing to give back to this one."
      call={(mode, signal) => streamAdmin('failBack', { stay, ...mode }, signal)}
      onClose={onClose}
    >
      <Checkbox
        label="Move nothing back"
        description="This site only rejoins. The other sites keep what they have taken over."
        checked={stay}
        onChange={({ target }) => setStay(target.checked)}
      />
    </PlanDialog>
  );
}

type PlanProps = Closable & {
  readonly title: string;
  /** The text of the button, unless a step is forced. */
  readonly label: string;
  readonly noun: 'failover' | 'failback';
  /** The command without `--force`. The plan is loaded again when it changes. */
  readonly command: string;
  readonly confirmName: string;
  /** The text in place of a plan that has no steps. */
  readonly ifEmpty?: string;
  readonly call: (mode: FailoverMode, signal?: AbortSignal) => AsyncIterable<FailoverReport>;
  readonly children?: ReactNode;
};

function PlanDialog({ label, noun, command, ifEmpty, call, children, ...dialog }: PlanProps) {
  const [acceptedId, setAcceptedId] = useState<string>();
  const [stepsLeft, setStepsLeft] = useState<number>();
  const [isRunning, setRunning] = useState(false);
  const showResult = useShowResult();
  const plan = useQuery({
    queryKey: ['plan', command],
    queryFn: ({ signal }) => collectSteps(call({ dryRun: true }, signal)),
    // The steps themselves change the sites, and the dialog must go on showing what the user has confirmed.
    enabled: !isRunning,
    refetchOnWindowFocus: false,
    gcTime: 0,
  });
  // A request that is under way may have asked the sites before the change, so it is cancelled.
  useWhenSitesChange(() => {
    const filter = { queryKey: ['plan', command] };
    void queryClient.cancelQueries(filter).then(() => queryClient.invalidateQueries(filter));
  });
  const { steps = [], planId } = plan.isError ? {} : (plan.data ?? {});
  const force = steps.some((step) => isOpen(step) && needsForce(step));
  const run = async () => {
    setRunning(true);
    const { steps: ended } = await collectSteps(call({ force, planId }), setStepsLeft).finally(() => {
      setRunning(false);
      setStepsLeft(undefined);
    });
    const title = `The ${noun} ${ended.some(({ result }) => result === 'failed') ? 'is incomplete' : 'is done'}`;
    showResult({ title, body: <Result steps={ended} /> });
  };
  const state = plan.isFetching ? 'Asking the sites for the plan…' : 'This is the plan. Its steps have not run yet.';
  return (
    <ActionDialog
      {...dialog}
      label={force ? `Force the ${noun}` : label}
      command={force ? `${command} --force` : command}
      isDisabled={plan.isFetching || !steps.some(isOpen) || (force && acceptedId !== planId)}
      isWide
      run={run}
    >
      {children}
      <Text c="dimmed" role="status">
        {stepsLeft === undefined ? !plan.isError && state : `${counted(stepsLeft, 'step')} left`}
      </Text>
      <Loaded query={{ data: plan.isError ? undefined : plan.data, error: plan.error }}>
        {() => (steps.length > 0 ? <Plan steps={steps} /> : <Notice>{ifEmpty}</Notice>)}
      </Loaded>
      {force && (
        <Checkbox
          label="I accept this, and I keep clients away from the old site"
          description="If that site is only overloaded, try again first."
          checked={acceptedId === planId}
          onChange={({ target }) => setAcceptedId(target.checked ? planId : undefined)}
        />
      )}
    </ActionDialog>
  );
}

function isOpen({ result }: FailoverStep): boolean {
  return result === 'previewed';
}

/** Resolves with the plan's id and each step's last state. `onProgress` gets the number of open steps. */
async function collectSteps(reports: AsyncIterable<FailoverReport>, onProgress?: (stepsLeft: number) => void) {
  const latest = new Map<string, FailoverStep>();
  let planId: string | undefined;
  for await (const report of reports) {
    planId ??= report.planId;
    for (const step of report.steps) latest.set(keyOfStep(step), step);
    onProgress?.([...latest.values()].filter(isOpen).length);
  }
  return { steps: [...latest.values()], planId };
}
