/** The lines of `status` about a bucket with checkpoint rules. */
import { counted } from '../../base/text/counted.ts';
import type { CheckpointStatus } from '../../contracts/admin/checkpoint-status.ts';
import { printLine } from './print.ts';

/** Only the findings of the kind `crowded` get a line, because the others are among the warnings. */
export function describeCheckpointRules(status: CheckpointStatus): string[] {
  const { bucket, runs, checkpoints, dueCheckpoints, troubledRuns, findings } = status;
  const counts = [
    `${counted(checkpoints, 'checkpoint')} in ${counted(runs, 'run')}`,
    ...(dueCheckpoints === 0 ? [] : [`${dueCheckpoints} to be deleted after the grace period`]),
    ...(troubledRuns === 0 ? [] : [`${counted(troubledRuns, 'run needs', 'runs need')} attention`]),
  ];
  const crowded = findings.filter(({ kind }) => kind === 'crowded');
  return [`${bucket}: ${counts.join(', ')}`, ...crowded.map(({ run, detail }) => printLine(`${run} keeps ${detail}`))];
}
