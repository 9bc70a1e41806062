/** Runs a command line with the streams and the exit code of this process. */
import { processTerminal } from '../clients/terminal/terminal.ts';
import { exitSoon } from './common/exit-soon.ts';
import { reportError, toCommandError, withHint } from './common/report-error.ts';
import { runProgram } from './program.ts';

export async function runProcess(args: readonly string[]): Promise<void> {
  // A closed pipe (`copyset volume ls | head -1`) is not an error. Any other failure of the output ends the command.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE') return;
    const problem = withHint(toCommandError(error, 'cannot write the output'), 'send the output to another file');
    process.exit(reportError(problem, processTerminal, false));
  });
  // The process must outlive a full log disk and a closed terminal. Node tries again with each later line.
  process.stderr.on('error', () => undefined);

  process.exitCode = await runProgram(args, processTerminal);
  exitSoon();
}
