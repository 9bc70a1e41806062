/** The dialogs of a failover and a failback. Each begins with the plan, and uses force only if the plan needs it. */
import { Checkbox, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { keyOfStep } from '../../../src/clients/terminal/describe-failover.ts';
import { type FailoverReport, type FailoverStep, needsForce } from '../../../src/contracts/admin/failover-service.ts';
import { callAdmin, streamAdmin } from '../../api/admin.ts';
import { ApiError } from '../../api/request.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Notice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';
import { Plan, Result } from './failover-steps.tsx';

type Closable = { readonly onClose: () => void };
type Mode = { readonly dryRun: boolean; readonly force: boolean };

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

/** Uses the operations for single buckets, which a key that is no administrator may call. */
async function* moveBucket(bucket: string, { dryRun, force }: Mode, signal?: AbortSignal) {
  const takeOver = await (dryRun
    ? callAdmin('previewTakeOver', { bucket }, signal)
    : callAdmin('takeOverBucket', { bucket, force }, signal));
  const { from, to, kind } = takeOver;
  const result = dryRun ? 'previewed' : 'done';
  yield { isPlan: dryRun, steps: [{ what: 'bucket', name: bucket, from, to, kind, result, takeOver }] } as const;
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
  readonly call: (mode: Mode, signal?: AbortSignal) => AsyncIterable<FailoverReport>;
  readonly children?: ReactNode;
};

function PlanDialog({ label, noun, command, ifEmpty, call, children, ...dialog }: PlanProps) {
  const [accepted, setAccepted] = useState('');
  const [stepsLeft, setStepsLeft] = useState<number>();
  const showResult = useShowResult();
  const plan = useQuery({
    queryKey: ['plan', command],
    queryFn: ({ signal }) => collectSteps(call({ dryRun: true, force: false }, signal)),
    refetchOnWindowFocus: false,
    gcTime: 0,
  });
  const steps = plan.data ?? [];
  // The user accepts certain steps, so a new plan with other forced steps must be accepted again.
  const forcedSteps = steps
    .filter((step) => isOpen(step) && needsForce(step))
    .map(keyOfStep)
    .join();
  const force = forcedSteps !== '';
  const run = async () => {
    const reports = call({ dryRun: false, force });
    const ended = await collectSteps(reports, setStepsLeft).finally(() => setStepsLeft(undefined));
    if (ended.some(({ result }) => result === 'refused'))
      throw new ApiError(409, 'changed', 'Nothing has changed, because a step needs force now', 'read the new plan');
    const title = `The ${noun} ${ended.some(({ result }) => result === 'failed') ? 'is incomplete' : 'is done'}`;
    showResult({ title, body: <Result steps={ended} /> });
  };
  return (
    <ActionDialog
      {...dialog}
      label={force ? `Force the ${noun}` : label}
      command={force ? `${command} --force` : command}
      isDisabled={plan.isFetching || plan.isError || !steps.some(isOpen) || (force && accepted !== forcedSteps)}
      isWide
      run={run}
    >
      {children}
      <Text c="dimmed" role="status">
        {stepsLeft === undefined ? 'This is the plan. Nothing has changed yet.' : `${counted(stepsLeft, 'step')} left`}
      </Text>
      <Loaded query={plan}>{() => (steps.length > 0 ? <Plan steps={steps} /> : <Notice>{ifEmpty}</Notice>)}</Loaded>
      {force && (
        <Checkbox
          label="I accept this, and I keep clients away from the old site"
          description="If that site is only overloaded, try again first."
          checked={accepted === forcedSteps}
          onChange={({ target }) => setAccepted(target.checked ? forcedSteps : '')}
        />
      )}
    </ActionDialog>
  );
}

function isOpen({ result }: FailoverStep): boolean {
  return result === 'previewed';
}

/** Resolves with the last state of each step. `onProgress` gets the number of steps that have not ended. */
async function collectSteps(reports: AsyncIterable<FailoverReport>, onProgress?: (stepsLeft: number) => void) {
  const latest = new Map<string, FailoverStep>();
  for await (const { steps } of reports) {
    for (const step of steps) latest.set(keyOfStep(step), step);
    onProgress?.([...latest.values()].filter(isOpen).length);
  }
  return [...latest.values()];
}
