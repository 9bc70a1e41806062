/** Asks before a command deletes. An answer never changes the options of the call, so it cannot stand for --force. */

import type { OptionName } from '../base/config/options.ts';
import { CopysetError } from '../base/errors.ts';
import { type Call, type Command, type CommandContext, type ExitCode, exitCodes } from '../clients/terminal/command.ts';
import { printLine } from '../clients/terminal/print.ts';

export async function runWithConfirmation(
  command: Command,
  call: Call<OptionName>,
  context: Omit<CommandContext, 'confirm'>,
): Promise<ExitCode> {
  const { err, readLine } = context.terminal;
  const { yes, json, dryRun } = call.options;
  const question = !yes && !json && !dryRun && command.question?.(call);
  if (!question || readLine === undefined) return command.run(call, { ...context, confirm: async () => false });

  const declined = new CopysetError('request.aborted', 'Nothing was changed.');
  const confirm = async (preview?: string) => {
    if (preview !== undefined) err(`${preview}\n`);
    err(`${printLine(question)} [y/N] `);
    if (!/^y(es)?$/i.test((await readLine()).trim())) throw declined;
    return true;
  };
  try {
    if (!command.previews?.(call)) await confirm();
    return await command.run(call, { ...context, confirm });
  } catch (error) {
    if (error !== declined) throw error;
    err(`${declined.message}\n`);
    return exitCodes.notMet;
  }
}
