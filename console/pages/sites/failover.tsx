/** The dialog of a failover. It begins with the dry run, and forces only what the dry run has shown as forced. */
import { Checkbox, List, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { mapBounded } from '../../../src/base/async/promises.ts';
import {
  type BucketOutcome,
  describeBucket,
  describeGroup,
  type GroupOutcome,
} from '../../../src/command/describe-failover.ts';
import { callAdmin } from '../../api/admin.ts';
import { ApiError } from '../../api/request.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { sh } from '../../ui/command.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Prose } from '../../ui/prose.tsx';
import { useShowResult } from '../../ui/result.tsx';

/** A browser opens six connections to a server, and the page needs some of them. */
const maxParallel = 4;

type Outcome = BucketOutcome | GroupOutcome;

type Props = {
  readonly self: string;
  readonly buckets: readonly string[];
  /** The site whose buckets these are, if the user takes over all of them. */
  readonly from?: { readonly site: string; readonly isGroupHome: boolean };
  readonly onClose: () => void;
};

export function FailoverDialog({ self, onClose, ...given }: Props) {
  const [{ buckets, from }] = useState(given);
  const [accepted, setAccepted] = useState('');
  const showResult = useShowResult();
  const dryRun = useQuery({
    queryKey: ['failover', buckets, from],
    queryFn: ({ signal }) => preview(buckets, from?.isGroupHome === true, signal),
    refetchOnWindowFocus: false,
    gcTime: 0,
  });
  const steps = dryRun.data ?? [];
  const forced = steps.filter(isForced);
  const forcedNames = forced.map((step) => ('bucket' in step ? step.bucket : '.')).join();
  const isAccepted = accepted === forcedNames;
  const command = from ? sh`copyset failover --from ${from.site}` : sh`copyset failover ${buckets[0] ?? ''}`;
  const run = async () => {
    const outcomes = await takeOver(steps);
    const title = outcomes.every(({ result }) => result === 'done')
      ? 'The failover is done'
      : 'The failover has failed';
    showResult({ title, body: <Result outcomes={outcomes} self={self} /> });
  };
  return (
    <ActionDialog
      title={from ? `Take over from site ${from.site}` : `Fail over ${buckets[0]} to site ${self}`}
      label={forced.length > 0 ? 'Force the failover' : 'Move the home'}
      command={forced.length > 0 ? `${command} --force` : command}
      confirmName={from?.site ?? buckets[0]}
      isDisabled={
        dryRun.isFetching || !steps.some(({ result }) => result !== 'failed') || (forced.length > 0 && !isAccepted)
      }
      isWide
      run={run}
      onClose={onClose}
    >
      <Text c="dimmed">This is the dry run. Nothing has changed yet.</Text>
      <Loaded query={dryRun}>{(outcomes) => <Reports outcomes={outcomes} />}</Loaded>
      {forced.length > 0 && (
        <Checkbox
          label="I accept this, and I keep clients away from the old home"
          description="If the home is only overloaded, try again first."
          checked={isAccepted}
          onChange={({ target }) => setAccepted(target.checked ? forcedNames : '')}
        />
      )}
    </ActionDialog>
  );
}

function isForced(outcome: Outcome): boolean {
  return outcome.result !== 'failed' && outcome.kind === 'forced';
}

/** One bucket that fails must not keep the others from moving, so an error becomes an outcome. */
function failure(error: unknown) {
  if (!(error instanceof ApiError)) throw error;
  return { result: 'failed', error } as const;
}

async function preview(buckets: readonly string[], movesGroup: boolean, signal: AbortSignal): Promise<Outcome[]> {
  const previewed = <Value,>(value: Value) => ({ result: 'previewed', ...value }) as const;
  const outcomes = await mapBounded(buckets, maxParallel, (bucket) =>
    callAdmin('previewTakeOver', { bucket }, signal).then(previewed, (error) => ({ bucket, ...failure(error) })),
  );
  if (!movesGroup) return outcomes;
  return [...outcomes, await callAdmin('takeOverGroup', { dryRun: true }, signal).then(previewed, failure)];
}

function takeOver(steps: readonly Outcome[]): Promise<Outcome[]> {
  const finished = <Value,>(value: Value) => ({ result: 'done', ...value }) as const;
  return mapBounded(steps, maxParallel, async (step): Promise<Outcome> => {
    if (step.result === 'failed') return step;
    const force = isForced(step);
    if (!('bucket' in step)) return callAdmin('takeOverGroup', { force }).then(finished, failure);
    const { bucket } = step;
    return callAdmin('takeOverBucket', { bucket, force }).then(finished, (error) => ({ bucket, ...failure(error) }));
  });
}

function Reports({ outcomes }: { readonly outcomes: readonly Outcome[] }) {
  return outcomes.map((outcome) => {
    const text = 'bucket' in outcome ? describeBucket(outcome, Date.now()) : describeGroup(outcome);
    const [conclusion = '', ...details] = text.trimEnd().split('\n  ');
    return (
      <Notice key={conclusion} tone={outcome.result === 'failed' ? 'bad' : isForced(outcome) ? 'warn' : 'good'}>
        <Text fw={details.length > 0 ? 600 : 400}>
          <Prose>{conclusion}</Prose>
        </Text>
        {details.length > 0 && (
          <List size="sm" spacing={4} mt={6}>
            {details.map((line) => (
              <List.Item key={line}>
                <Prose>{line}</Prose>
              </List.Item>
            ))}
          </List>
        )}
      </Notice>
    );
  });
}

function Result({ outcomes, self }: { readonly outcomes: readonly Outcome[]; readonly self: string }) {
  return (
    <>
      <Reports outcomes={outcomes} />
      {outcomes.some(({ result }) => result === 'failed') && <Text>It is safe to try again.</Text>}
      {outcomes.some(isForced) && (
        <Text>
          Send the clients to site {self} now. When the old home is back, it overwrites nothing. If its link has
          stopped, choose “Rejoin” on its Sites page.
        </Text>
      )}
    </>
  );
}
