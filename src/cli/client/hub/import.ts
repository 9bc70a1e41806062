/** `copyset hub import` makes the server take over a repository from its upstream. No file passes through here. */

import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { printBytes, printCount } from '../../../clients/terminal/print.ts';
import { printName } from '../../../contracts/hub/browse.ts';
import type { ImportProgress, ImportResult } from '../../../contracts/hub/intake.ts';
import { namespaceOf } from '../../../contracts/hub/namespaces.ts';
import { bar } from '../../common/transfer-progress.ts';
import type { Call } from '../options/table.ts';
import { connectHub, type HubOptionName } from './connect-hub.ts';
import { parseRevisionName } from './hub-location.ts';

type ImportCall = Call<HubOptionName | 'importedDepth' | 'dryRun'>;

export async function importRepository(call: ImportCall, context: CommandContext): Promise<ExitCode> {
  const { output } = context;
  const { revision, ...name } = parseRevisionName(call.args[0] ?? '');
  if (revision !== undefined)
    throw new CopysetError('request.invalid', `an import takes all branches and tags; leave out @${revision}`);
  await using hub = await connectHub(call, context);
  let shown = '';
  const show = (progress: ImportProgress): void => {
    const text = printProgress(progress);
    if (output.lines && text !== shown) output.value({ state: 'running', ...progress }, String);
    output.progress(text);
    shown = text;
  };
  const request = { depth: call.options.importedDepth, dryRun: call.options.dryRun };
  const running = await hub.start<ImportProgress, ImportResult>(`/api/${name.type}/${name.id}/import`, request, show);
  const result = await running.result.finally(() => output.progress(''));
  const repository = printName(name);
  output.value({ ...result, repository }, () => `${printResult(repository, result)}\n`);
  if (result.state !== 'planned' && result.isNamespaceMirrored) {
    const declare = cmd`copyset hub namespaces --local ${namespaceOf(name)} --bucket ${hub.bucket}`;
    output.note(`The other names of ${namespaceOf(name)} are still mirrored. After the last import, run ${declare}.`);
  }
  return exitCodes.ok;
}

/** The size of a commit is known only when its turn comes, so the bar is that of the current one. */
function printProgress({ commits, doneCommits, bytes, doneBytes }: ImportProgress): string {
  if (commits === 0) return 'reading the history';
  const commit = `commit ${printCount(Math.min(commits, doneCommits + 1))} of ${printCount(commits)}`;
  return `${bar(bytes === 0 ? 1 : doneBytes / bytes)}  ${printBytes(doneBytes)} of ${printBytes(bytes)} (${commit})`;
}

function printResult(repository: string, result: ImportResult): string {
  const { state, isPrivate, commits, branches, tags, files, fetchedBytes } = result;
  if (state === 'unchanged') return `${repository} has been imported already`;
  const refs = `${printCount(branches)} ${branches === 1 ? 'branch' : 'branches'} and ${counted(tags, 'tag')}`;
  const parts = `${counted(commits, 'commit')} with ${counted(files, 'file')} in all, ${refs}`;
  const visibility = isPrivate ? 'private' : 'public';
  const size = printBytes(fetchedBytes);
  return state === 'planned'
    ? `Dry run, nothing was changed: ${repository} is ${visibility}, and has ${parts}; ${size} to fetch`
    : `${repository} is local and ${visibility}, with ${parts}; ${size} fetched`;
}
