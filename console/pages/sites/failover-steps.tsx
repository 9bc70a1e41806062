/** Shows the plan and the result of a failover or failback, with the texts of the command line. */
import { Text } from '@mantine/core';
import { Fragment } from 'react';
import {
  describeFollowUp,
  describeRisks,
  describeStep,
  keyOfStep,
} from '../../../src/clients/terminal/describe-failover.ts';
import { type FailoverStep, needsForce } from '../../../src/contracts/admin/failover-service.ts';
import { Command } from '../../ui/command.tsx';
import { ListNotice } from '../../ui/notice.tsx';
import { Prose } from '../../ui/prose.tsx';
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
  const paragraphs = describeFollowUp(steps, []).map((paragraph) => paragraph.split('\n\n  '));
  return (
    <>
      <Steps steps={steps} />
      {paragraphs.map(([text = '', command]) => (
        <Fragment key={text}>
          <Text>
            <Prose>{text}</Prose>
          </Text>
          {command !== undefined && <Command>{command}</Command>}
        </Fragment>
      ))}
    </>
  );
}

function Steps({ steps }: Props) {
  return steps.map((step) => {
    const [conclusion = '', ...details] = describeStep(step, Date.now()).trimEnd().split('\n  ');
    return <ListNotice key={keyOfStep(step)} tone={toneOf(step)} title={conclusion} items={details} />;
  });
}

function toneOf(step: FailoverStep): Tone {
  const { what, result } = step;
  if (result === 'failed') return 'bad';
  if (result === 'skipped') return 'neutral';
  return needsForce(step) || (what === 'rejoin' && result === 'previewed') ? 'warn' : 'good';
}
