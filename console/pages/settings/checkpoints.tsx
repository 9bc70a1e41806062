/** Checkpoint rules. They are added on the command line, which first shows what a rule would delete. */
import { Text } from '@mantine/core';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printCount, printDuration, printLine } from '../../../src/clients/terminal/print.ts';
import { type CheckpointRule, defaultGraceMs } from '../../../src/contracts/checkpoints/contract.ts';
import { putActionOf } from '../../api/buckets.ts';
import { removeCheckpointRule, useCheckpointRules } from '../../api/checkpoints.ts';
import { useCan } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Command } from '../../ui/command.tsx';
import { type BucketProps, Rules, Setting } from './setting.tsx';

export function CheckpointRules({ bucket }: BucketProps) {
  const query = useCheckpointRules(bucket);
  const rules = query.data ?? [];
  const mayChange = useCan(putActionOf('lifecycle'), { bucket }) === true;
  const commandFor = (pattern: string) => sh`copyset checkpoint rule ${`s3://${bucket}/${pattern}`}`;
  const remove = (others: readonly CheckpointRule[], title: string, onClose: () => void) => {
    const { pattern } = rules.find((rule) => !others.includes(rule)) as CheckpointRule;
    return (
      <ActionDialog
        title="Remove a checkpoint rule"
        label="Remove"
        command={`${commandFor(pattern)} --off`}
        confirmName={bucket}
        run={() => removeCheckpointRule(bucket, pattern)}
        onClose={onClose}
      >
        <Text>
          The runs {title} keep their commits, and jobs still resume from them. If another rule names the same runs, it
          may delete checkpoints that this one keeps.
        </Text>
      </ActionDialog>
    );
  };
  return (
    <Setting
      title="Checkpoints"
      description="Keeps the newest checkpoints of each run, and deletes older ones. Uncommitted files stay."
      query={query}
      edit={false}
    >
      <Rules rules={rules} describe={describeRule} remove={mayChange && remove} />
      {mayChange && rules.length === 0 && <Command>{`${commandFor('*/')} --keep 3`}</Command>}
    </Setting>
  );
}

function describeRule({ pattern, keep, every, sites, graceMs = defaultGraceMs, allowsSmaller, cold }: CheckpointRule) {
  const multiples = every === undefined ? '' : ` and the multiples of ${printCount(every)}`;
  const sentences = [
    keep === undefined
      ? 'The rule deletes nothing.'
      : `The rule keeps the newest ${keep}${multiples}, with a grace period of ${printDuration(graceMs)}.`,
    cold && 'The checkpoints that stay, except the newest, go to the cold placement.',
    sites && `A checkpoint must be in ${counted(sites, 'site')}.`,
    allowsSmaller && 'A checkpoint may be smaller than the previous one.',
  ];
  return { title: printLine(pattern), text: sentences.filter(Boolean).join(' ') };
}
