/** Asks before a command deletes. An answer never changes the options of the call, so it cannot stand for --force. */

import { createHash } from 'node:crypto';
import { CopysetError } from '../base/errors.ts';
import {
  type Command,
  type CommandContext,
  type CommonCall,
  type ExitCode,
  exitCodes,
} from '../clients/terminal/command.ts';
import { printLine } from '../clients/terminal/print.ts';
import type { ConfirmedObjects } from './common/confirmed-objects.ts';
import { toCommandError } from './common/report-error.ts';

export async function runWithConfirmation(
  command: Command,
  call: CommonCall,
  context: Omit<CommandContext, 'confirm'>,
): Promise<ExitCode> {
  const { err, readLine } = context.terminal;
  const { yes, json, dryRun } = call.options;
  const question = !yes && !json && !dryRun && command.question?.(call);
  const silent = { ...context, confirm: async () => false };
  if (!question || readLine === undefined) return command.run(call, silent);

  using confirmed = command.deletesLate
    ? new (await import('./common/confirmed-objects.ts')).ConfirmedObjects()
    : undefined;
  const declined = new CopysetError('request.aborted', 'Nothing was changed.');
  const confirm = async (preview?: string) => {
    const before = await digestOf(command.atStake?.(call, silent));
    if (preview !== undefined) err(`${preview}\n`);
    err(`${printLine(question)} [y/N] `);
    if (!/^y(es)?$/i.test((await readLine()).trim())) throw declined;
    if ((await digestOf(command.atStake?.(call, silent), confirmed)) === before) return true;
    const problem = 'nothing was deleted, because the data changed while the question was open';
    throw new CopysetError('conflict', `${problem}. Run the command again, or skip the question with --yes`);
  };
  try {
    if (!command.previews?.(call)) await confirm();
    return await command.run(call, { ...context, confirm, isConfirmed: confirmed?.hasValue });
  } catch (error) {
    if (error !== declined) throw error;
    err(`${declined.message}\n`);
    return exitCodes.notMet;
  }
}

/** An error counts as a value, because the command reports it better, or may need no permission to read. */
async function digestOf(values: AsyncIterable<unknown> | undefined, confirmed?: ConfirmedObjects): Promise<string> {
  const hash = createHash('sha256');
  try {
    for await (const value of values ?? []) {
      hash.update(JSON.stringify([value]));
      confirmed?.addValue(value);
    }
  } catch (error) {
    hash.update(toCommandError(error).code);
  }
  return hash.digest('hex');
}
