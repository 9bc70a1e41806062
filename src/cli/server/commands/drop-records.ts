/** What `copyset catalog accept-loss` does with etcd: it deletes the damaged records of a sole member. */
import { type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { findRecordLoss } from '../../../store/offline/accept-loss.ts';

type Request = { readonly url: string; readonly directory: string; readonly force: boolean; readonly yes: boolean };

export async function dropDamagedRecords({ url, directory, force, yes }: Request, context: CommandContext) {
  await using stack = new AsyncDisposableStack();
  const { records, accept } = await findRecordLoss(stack, url, directory);
  if (records.length === 0) {
    context.output.value({ accepted: false, records }, () => 'No record is damaged. Nothing was changed.\n');
    return exitCodes.ok;
  }
  const lines = records.flatMap(({ key, text, loss, restored }) => [
    `  ${key} (${text})\n    Lost with it: ${loss}.\n`,
    ...restored.map((name) => `    The intact value of ${name} will be put back.\n`),
  ]);
  const preview = `These records are damaged, and have no other copy:\n${lines.join('')}`;
  const isConfirmed = force && (await context.confirm(preview));
  const accepted = isConfirmed || (force && yes);
  if (accepted) await accept();
  const next = accepted
    ? 'The damaged records were deleted. Now run `copyset catalog verify`.'
    : 'Nothing was changed. Add --force --yes to delete them for good.';
  context.output.value({ accepted, records, next }, () => `${isConfirmed ? '' : preview}${next}\n`);
  return accepted ? exitCodes.ok : exitCodes.notMet;
}
