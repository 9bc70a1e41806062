/** The commands that delete from a hub. The server does the work, so that no client sees half of a repository. */
import { counted } from '../../base/counted.ts';
import { CopysetError } from '../../base/errors.ts';
import { type Call, type CommandContext, type ExitCode, exitCodes } from '../../command/command.ts';
import { listCommits, printName } from '../../hub-format/browse.ts';
import { connectS3 } from '../connect-s3.ts';
import { connectHub, type HubOptionName } from './connect-hub.ts';
import { readerOf, requireRepository } from './stored-hub.ts';

/** Without --yes, it returns `notMet`, so that scripts notice that nothing was deleted. */
export async function removeRepository(call: Call<HubOptionName | 'yes'>, context: CommandContext): Promise<ExitCode> {
  const [text = ''] = call.args;
  if (text.includes('@'))
    throw new CopysetError('request.invalid', '`copyset hub rm` deletes all revisions; name only the repository');
  await using hub = await connectHub(call, context);
  using client = await connectS3(call, context);
  const reader = readerOf(client, hub.bucket);
  const repository = await requireRepository(reader, text);
  const name = printName(repository);
  if (!call.options.yes) {
    const commits = (await listCommits(reader, repository)).length;
    const plan = `This would delete ${name} with ${counted(commits, 'commit')}. Add --yes to delete it.\n`;
    context.output.value({ wouldDelete: name, commits }, () => plan);
    return exitCodes.notMet;
  }
  await hub.send('DELETE', '/api/repos/delete', { name: repository.id, type: repository.type.slice(0, -1) });
  context.output.value({ deleted: name }, () => `deleted ${name}\n`);
  return exitCodes.ok;
}
