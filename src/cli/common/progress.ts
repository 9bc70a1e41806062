/**
 * Shows the progress of a job. A terminal gets one line that is updated, a log gets a line every 10 %, and scripts get
 * JSON lines.
 */

import { type CommandContext, type ExitCode, exitCodes } from '../../clients/terminal/command.ts';
import { describeProgress, fractionDone } from '../../clients/terminal/describe-job.ts';
import type { JobProgress, VolumeStatus } from '../../contracts/admin/contract.ts';
import { withVolumeNames } from '../../contracts/admin/volume-names.ts';

/**
 * Follows a job until it ends. Returns `notMet` if it failed. Text output shows the names of `volumes` instead of their
 * ids.
 */
export async function followProgress(
  job: AsyncIterable<JobProgress>,
  context: CommandContext,
  volumes: readonly VolumeStatus[] = [],
): Promise<ExitCode> {
  const { output } = context;
  const show = output.lines ? (progress: JobProgress) => output.value(progress, String) : showAsText(context, volumes);
  let last: JobProgress | undefined;
  for await (const progress of job) {
    show(progress);
    last = progress;
  }
  return last?.state === 'done' ? exitCodes.ok : exitCodes.notMet;
}

function showAsText(
  { output, terminal }: CommandContext,
  volumes: readonly VolumeStatus[],
): (progress: JobProgress) => void {
  let shownTenth = -1;
  let shownReason: string | undefined;
  return (progress) => {
    const tenth = Math.floor(fractionDone(progress) * 10);
    for (const { where, problem } of progress.findings ?? [])
      output.note(withVolumeNames(`${where}: ${problem}`, volumes));
    const isNews = tenth > shownTenth || progress.waitsFor !== shownReason;
    const staysVisible = progress.state !== 'running' || (!terminal.errIsTerminal && isNews);
    const text = withVolumeNames(describeProgress(progress), volumes);
    if (staysVisible) output.note(text);
    else output.progress(['move', 'warmup', 'fork'].includes(progress.kind) ? `${barOf(tenth)} ${text}` : text);
    shownTenth = tenth;
    shownReason = progress.waitsFor;
  };
}

function barOf(tenths: number): string {
  return `[${'#'.repeat(tenths).padEnd(10, '.')}]`;
}
