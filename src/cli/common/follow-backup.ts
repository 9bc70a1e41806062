/** Prints the progress and the result of a backup job. */
import type { CommandContext, ExitCode } from '../../clients/terminal/command.ts';
import type { BackupProgress, BackupResult } from '../../contracts/admin/backup-service.ts';
import { followProgress } from './progress.ts';
import { bar } from './transfer-progress.ts';

/** Shows the progress of a job, and then its result. In JSON, the result is part of the last line. */
export async function followBackupJob(
  job: AsyncIterable<BackupProgress>,
  context: CommandContext,
  details: (result: BackupResult) => string = () => '',
): Promise<ExitCode> {
  let last: BackupProgress | undefined;
  const watched = async function* () {
    for await (const progress of job) {
      last = progress;
      yield progress;
    }
  };
  const progress = (text: string) =>
    context.output.progress(last?.total ? `${bar(last.done / last.total)}  ${text.replace(/, \d+ %/, '')}` : text);
  const exitCode = await followProgress(watched(), { ...context, output: { ...context.output, progress } });
  const result = last?.result;
  if (result === undefined || context.output.lines) return exitCode;
  const warnings = (result.warnings ?? []).map((warning) => `Warning: ${warning}\n`);
  context.terminal.out(`${result.summary}\n${warnings.join('')}${details(result)}`);
  return exitCode;
}
