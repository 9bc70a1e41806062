/**
 * Shows the progress of a job. A terminal gets one line that is updated, a log gets a line every 10 %, and scripts get
 * JSON lines.
 */
import type { JobProgress, VolumeStatus } from '../admin/contract.ts';
import { withVolumeNames } from '../admin/volume-names.ts';
import { counted } from '../base/counted.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../command/command.ts';
import { printBytes, printCount, printDuration } from '../command/print.ts';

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
  return (progress) => {
    const tenth = Math.floor(fractionDone(progress) * 10);
    for (const { where, problem } of progress.findings ?? [])
      output.note(withVolumeNames(`${where}: ${problem}`, volumes));
    const staysVisible = progress.state !== 'running' || (!terminal.errIsTerminal && tenth > shownTenth);
    const text = withVolumeNames(describeProgress(progress), volumes);
    if (staysVisible) output.note(text);
    else output.progress(text);
    shownTenth = tenth;
  };
}

function fractionDone({ done, total }: JobProgress): number {
  return total === undefined || total === 0 ? 0 : Math.min(1, done / total);
}

/** Describes a job in one line, such as `drain of v2: 1,200 of 4,800 blocks, 25 %, 12 s left`. */
export function describeProgress(progress: JobProgress): string {
  const { kind, volume, ofNode, bucket, state, total, etaMs, error } = progress;
  const subject = volume ?? ofNode ?? bucket;
  const name = subject === undefined ? kind : `${kind} of ${subject}`;
  if (state === 'failed') return `${name} failed: ${error ?? 'unknown reason'}`;
  if (state === 'done') return `${name} done: ${amountOf(progress)}`;
  const part = total === undefined || total === 0 ? '' : `, ${Math.floor(fractionDone(progress) * 100)} %`;
  const eta = etaMs === undefined ? '' : `, ${printDuration(etaMs)} left`;
  return `${name}: ${amountOf(progress)}${part}${eta}`;
}

/** Formats how much of a job is done, such as `1,200 of 4,800 blocks` or `3.0 GiB of 5.0 GiB`. */
function amountOf({ unit, done, total }: JobProgress): string {
  const print = unit === 'bytes' ? printBytes : printCount;
  const withUnit = (count: number) => (unit === 'bytes' ? printBytes(count) : counted(count, unit.slice(0, -1)));
  return total === undefined || total === done ? withUnit(done) : `${print(done)} of ${withUnit(total)}`;
}
