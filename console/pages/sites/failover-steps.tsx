/** Shows the plan and the result of a failover or failback, with the texts of the command line. */

import { Text } from '@mantine/core';
import { describeRisks, describeStep, keyOfStep } from '../../../src/clients/terminal/describe-failover.ts';
import { type FailoverStep, needsForce } from '../../../src/contracts/admin/failover-service.ts';
import { ListNotice } from '../../ui/notice.tsx';
import type { Tone } from '../../ui/state.tsx';

type Props = { readonly steps: readonly FailoverStep[] };

export function Plan({ steps }: Props) {
  const risks = describeRisks(steps);
  return (
    <>
      <Steps steps={steps} />
      {risks.length > 0 && <ListNotice tone="warn" title="Further risks" items={risks} />}
    </>
  );
}

export function Result({ steps }: Props) {
  return (
    <>
      <Steps steps={steps} />
      {followUpOf(steps).map((text) => (
        <Text key={text}>{text}</Text>
      ))}
    </>
  );
}

/** The command line names commands here, for what this page shows or has buttons for. */
function followUpOf(steps: readonly FailoverStep[]): string[] {
  const moves = steps.filter(({ what }) => what === 'bucket');
  const forced = moves.find(({ kind, result }) => kind === 'forced' && result === 'done');
  // Only a failback moves a bucket twice, and its site is back already.
  const left = moves.filter(({ name }) => name === forced?.name).length === 1 ? forced : undefined;
  const texts = [
    left !== undefined &&
      (left.from === left.to
        ? 'Open the Sites page of each other site. It says whether that site must rejoin.'
        : `Send the clients of site ${left.from} to the new homes of their buckets. When it is back, choose ` +
          '“Fail back” on its Sites page.'),
    steps.some(({ rejoin }) => rejoin !== undefined && rejoin.setAside + rejoin.undoneDeletes > 0) &&
      '“Unreplicated writes” on this page has what was set aside.',
    steps.some(({ result }) => result === 'failed') && 'It is safe to try again. The new plan has only what is left.',
  ];
  return texts.filter((text) => text !== false);
}

function Steps({ steps }: Props) {
  return steps.map((step) => {
    const [conclusion = '', ...details] = describeStep(step, Date.now()).trimEnd().split('\n  ');
    const items = isUnchecked(step)
      ? ['If that would abort open uploads, this step fails, and the next plan names them.']
      : details;
    return <ListNotice key={keyOfStep(step)} tone={toneOf(step)} title={conclusion} items={items} />;
  });
}

/** A move that has to wait for an earlier step has no preview. */
function isUnchecked({ what, kind, result, takeOver }: FailoverStep): boolean {
  return what === 'bucket' && kind === 'planned' && result === 'previewed' && takeOver === undefined;
}

function toneOf(step: FailoverStep): Tone {
  const { what, result } = step;
  if (result === 'failed') return 'bad';
  if (result === 'skipped') return 'neutral';
  return needsForce(step) || (what === 'rejoin' && result === 'previewed') ? 'warn' : 'good';
}
