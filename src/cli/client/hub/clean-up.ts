/**
 * The commands that delete from a hub. The server does the work, so that no client sees half of a commit. Without
 * a confirmation they only show what they would delete, and return `notMet`, so that scripts notice.
 */

import { CopysetError, isCopysetError, needsForce } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted, firstNames } from '../../../base/text/counted.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { type Column, printBytes, printLine, printTable } from '../../../clients/terminal/print.ts';
import { findRepository, printName } from '../../../contracts/hub/browse.ts';
import type { RepositoryName } from '../../../contracts/hub/layout.ts';
import type { PruneRequest, PruneResult } from '../../../contracts/hub/prune.ts';
import { connectS3 } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import { parseBucket } from '../../common/s3-location.ts';
import type { Call } from '../options/table.ts';
import { connectHub, type HubOptionName } from './connect-hub.ts';
import { parseRevisionName } from './hub-location.ts';
import { readerOf, requireRepository } from './stored-hub.ts';

/** Looks up a name without a namespace, because the server would take it for a repository of the sender. */
async function wholeRepository(call: Call<HubOptionName>, context: CommandContext): Promise<RepositoryName> {
  const { revision, ...name } = parseRevisionName(call.args[0] ?? '');
  if (revision !== undefined)
    throw new CopysetError('request.invalid', `this command works on a whole repository; leave out @${revision}`);
  if (name.id.includes('/')) return name;
  using client = await connectS3(call, context);
  const found = await findRepository(readerOf(client, parseBucket(call.options.repositoryBucket)), name);
  if (found?.id.includes('/')) return found;
  const problem = new CopysetError('not_found', `the bucket knows no namespace for ${name.id}`);
  throw withHint(problem, 'write NAMESPACE/NAME, as `copyset hub ls` shows it');
}

/** A request must stay below the server's limit. So a larger plan takes several requests. */
const maxNamedCommits = 9_000;

const columns: readonly Column<PruneResult['removed'][number]>[] = [
  { head: 'COMMIT', cell: ({ id }) => id.slice(0, 8) },
  { head: 'CREATED', cell: ({ createdAt }) => createdAt.replace(/\.\d+Z$/, 'Z') },
  { head: 'SIZE', cell: ({ bytes }) => printBytes(bytes), right: true },
  { head: 'TITLE', cell: ({ title }) => title },
];

export async function pruneRepository(
  call: Call<HubOptionName | 'yes' | 'keptCommits'>,
  context: CommandContext,
): Promise<ExitCode> {
  const { yes, keptCommits: keep } = call.options;
  const { type, id } = await wholeRepository(call, context);
  await using hub = await connectHub(call, context);
  const prune = async (json: PruneRequest) =>
    JSON.parse(await hub.send('POST', `/api/${type}/${id}/prune`, { json })) as PruneResult;
  const plan = yes ? undefined : await prune({ keep, dryRun: true });
  if (plan !== undefined) {
    const summary = `This would delete ${counted(plan.removed.length, 'commit')}, and keep ${plan.kept}.`;
    if (plan.removed.length === 0 || !(await context.confirm(describePruning(plan, summary)))) {
      const text = describePruning(plan, `${summary} Add --yes to delete them.`);
      context.output.value({ wouldDelete: plan.removed, kept: plan.kept }, () => `${text}\n`);
      return exitCodes.notMet;
    }
  }
  const confirmed = plan?.removed.map((commit) => commit.id);
  const result: PruneResult = { removed: [], kept: 0 };
  do {
    const { removed, kept } = await prune({ keep, dryRun: false, only: confirmed?.splice(-maxNamedCommits) });
    result.removed = [...removed, ...result.removed];
    result.kept = kept;
  } while (confirmed !== undefined && confirmed.length > 0);
  const summary = `Deleted ${counted(result.removed.length, 'commit')}, and kept ${result.kept}.`;
  context.output.value({ deleted: result.removed, kept: result.kept }, () => `${describePruning(result, summary)}\n`);
  return exitCodes.ok;
}

function describePruning({ removed, kept }: PruneResult, summary: string): string {
  if (removed.length === 0) return `There is nothing to delete among ${counted(kept, 'commit')}.`;
  return printTable(columns, removed) + summary;
}

/** Reads over S3, because the Hub API would make a mirror fetch a repository that it lacks. */
export async function readWholeRepository(call: Call<HubOptionName>, context: CommandContext) {
  const repository = await wholeRepository(call, context);
  using client = await connectS3(call, context);
  return await requireRepository(readerOf(client, parseBucket(call.options.repositoryBucket)), repository);
}

/** A checkpoint can name only a tagged revision, and may be in another site or belong to another tenant. */
async function refuseIfTagged(call: Call<HubOptionName>, context: CommandContext): Promise<void> {
  // The deletion of a damaged or half-deleted repository must remain possible.
  const found = await readWholeRepository(call, context).catch((error: unknown) =>
    isCopysetError(error, 'not_found', 'format.damaged') ? undefined : Promise.reject(error),
  );
  const { tags = [], upstream } = found?.document ?? {};
  if (found === undefined || tags.length === 0 || upstream !== undefined) return;
  const list = firstNames(tags.map(({ name }) => printLine(name)));
  throw needsForce([
    `${printName(found)} has ${counted(tags.length, 'tag')}, which checkpoints and jobs may name: ${list}.`,
  ]);
}

export async function removeRepository(
  call: Call<HubOptionName | 'yes' | 'force'>,
  context: CommandContext,
): Promise<ExitCode> {
  const repository = await wholeRepository(call, context);
  const shown = printName(repository);
  if (!call.options.force) await refuseIfTagged(call, context);
  if (!call.options.yes) {
    await readWholeRepository(call, context);
    const plan = `This would delete ${shown} with all its revisions, which ${cmd`copyset hub ls ${shown}`} shows`;
    if (!(await context.confirm(`${plan}.`))) {
      context.output.value({ wouldDelete: shown }, () => `${plan}. Add --yes to delete it.\n`);
      return exitCodes.notMet;
    }
  }
  await using hub = await connectHub(call, context);
  const [organization, name] = repository.id.split('/');
  await hub.send('DELETE', '/api/repos/delete', { json: { organization, name, type: repository.type.slice(0, -1) } });
  context.output.value({ deleted: shown }, () => `deleted ${shown}\n`);
  return exitCodes.ok;
}
