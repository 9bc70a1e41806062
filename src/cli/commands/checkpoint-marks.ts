/** The commands with which a person overrules the judgment of checkpoints. Both need only a trainer's permissions. */
import { mapBounded } from '../../base/async/promises.ts';
import { type CheckpointInfo, keepTag } from '../../base/checkpoints/contract.ts';
import { systemClock } from '../../base/clock.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { shellWord } from '../../base/shell-word.ts';
import type { S3Client, S3Path } from '../../clients/s3/client.ts';
import { defineCommand, exitCodes } from '../../clients/terminal/command.ts';
import { type Column, type Output, printLine } from '../../clients/terminal/print.ts';
import { type Acceptance, checkPlan, findRollback, planRewrites, rewriteInOrder } from '../checkpoints/acceptance.ts';
import { findCheckpoint, finishedAtMs, listRun } from '../checkpoints/find.ts';
import { connectS3, endpointOptionNames } from '../connect-s3.ts';
import { withHint } from '../report-error.ts';
import { parseS3Location, prefixBelow, printS3Location } from '../s3-location.ts';

export const checkpointAccept = defineCommand({
  name: 'checkpoint accept',
  text: 'say that the files of a changed checkpoint belong together, or that the steps of a run are in the right order',
  arguments: [{ name: 'url', text: 'a checkpoint, or a run; with --force, a run includes its changed checkpoints' }],
  options: ['yes', 'force', ...endpointOptionNames],
  question: () => 'Accept these checkpoints?',
  previews: () => true,
  run: async (call, context) => {
    const { output, confirm } = context;
    // With this user agent, an imported last file keeps the mark that lets the next import replace or delete it.
    using client = await connectS3(call, context, { maxConnections: 1, userAgent: 'copyset-import' });
    const acceptance = await readAcceptance(client, parseS3Location(call.args[0] ?? ''), call.options);
    const plan = planRewrites(acceptance, acceptance.seen);
    if (plan.length === 0) output.note('No last file has to be written again.');
    else {
      if (!acceptance.acceptsOrder) await refuseRollback(acceptance, plan);
      if (!call.options.force) await refuseOtherDoubts(acceptance);
      await checkPlan(acceptance, plan);
      output.rows(plan, columns);
      const effect =
        `This writes ${counted(plan.length, 'last file')} again. Step ${plan.at(-1)?.step} then counts as newer ` +
        'than all lower steps, and a rule may delete those with all their files.';
      if (!call.options.yes && !(await confirm(effect))) {
        output.note(`${effect} Nothing was changed; --yes does it.`);
        return exitCodes.ok;
      }
      const count = await rewriteInOrder(acceptance).catch((error: unknown) => {
        if (!isCopysetError(error)) throw error;
        throw withHint(error, 'the run may look rolled back until you have run this command again');
      });
      output.note(`Wrote ${counted(count, 'last file')} again.`);
    }
    const isClean = await reportRemaining(acceptance, output);
    return isClean || acceptance.target !== undefined ? exitCodes.ok : exitCodes.notMet;
  },
});

const columns: readonly Column<CheckpointInfo>[] = [
  { head: 'CHECKPOINT', cell: ({ url }) => url },
  { head: 'STATE', cell: ({ state }) => state },
  { head: 'FINISHED', cell: (checkpoint) => new Date(finishedAtMs(checkpoint)).toISOString() },
  { head: 'LAST CHANGED BY', cell: lastChange },
];

function lastChange(checkpoint: CheckpointInfo): string {
  const { state, newestOtherFile: other, modifiedAtMs } = checkpoint;
  if (state !== 'changed') return '-';
  if (modifiedAtMs === finishedAtMs(checkpoint)) return 'an undo';
  return other?.modifiedAtMs === modifiedAtMs ? other.key : 'an open upload';
}

async function readAcceptance(client: S3Client, path: S3Path, { force }: { readonly force: boolean }) {
  const target = await findCheckpoint(client, path);
  if (target?.state === 'incomplete')
    throw new CopysetError('request.invalid', `${target.url} lacks its last file, so finish or repeat its upload`);
  const run = target === undefined ? { ...path, key: prefixBelow(path.key) } : parseS3Location(target.run);
  const seen = await listRun(client, run);
  const [lowest] = seen;
  if (lowest === undefined) throw notFound(path, 'checkpoint or run');
  // This rejects during a restore, when a folder may lack files.
  await client.checkpointProgress(run.bucket, parseS3Location(lowest.url).key, { atHome: true });
  const changed = seen.filter(({ url, state }) => state === 'changed' && (target ? url === target.url : force));
  const accepted = new Set(changed.map(({ url }) => url));
  return { client, clock: systemClock, run, seen, target, accepted, acceptsOrder: force || target === undefined };
}

/** New dates could also hide a later checkpoint that no rule recognizes, which only `latest` knows of. */
async function refuseOtherDoubts({ client, run, seen }: Acceptance): Promise<void> {
  const highest = seen.findLast(({ state }) => state === 'complete');
  if (highest === undefined) return;
  if (seen.some((each) => each.step < highest.step && finishedAtMs(each) > finishedAtMs(highest))) return;
  const answer = await client.latestCheckpoint(run.bucket, run.key, { atHome: true });
  if (answer.outcome === 'unclear')
    throw withHint(new CopysetError('conflict', answer.problem), 'settle that first, or add --force');
}

async function refuseRollback(acceptance: Acceptance, plan: readonly CheckpointInfo[]): Promise<void> {
  const pair = await findRollback(acceptance, plan);
  if (pair === undefined) return;
  throw withHint(
    new CopysetError('conflict', `${pair.lower.url} was saved after ${pair.higher.url}, and this would hide that`),
    'after a rollback, first move or delete the steps that you have given up. ' +
      'If the higher step is the newer one, as after a copy or an undo, add --force',
  );
}

/** Returns true if the run has no conflict, and its highest finished step is complete. */
async function reportRemaining({ client, run }: Acceptance, output: Output): Promise<boolean> {
  const all = await listRun(client, run);
  const command = `copyset checkpoint accept ${shellWord(printS3Location(run))}`;
  const changed = all.filter(({ state }) => state === 'changed');
  const conflicting = all.filter(({ keptBecause }) => keptBecause === 'conflict');
  const twin = conflicting.find(({ step }, at) => step === conflicting[at - 1]?.step);
  const small = conflicting.find(({ state }) => state === 'undersized');
  if (changed.length > 0)
    output.note(
      `warning: the run still has ${counted(changed.length, 'changed checkpoint')}, such as ${changed.at(-1)?.url}. ` +
        `If the files of each belong together, and no step was given up, run \`${command} --force\``,
    );
  else if (small !== undefined)
    output.note(
      `warning: ${small.url} is undersized, and still in conflict. If its save was cut short, ` +
        `run \`copyset rm ${small.url.endsWith('/') ? '-r ' : ''}${shellWord(small.url)}\``,
    );
  else if (twin !== undefined) output.note(`warning: step ${twin.step} exists twice; move or delete one of the two`);
  else if (conflicting.length > 0)
    output.note(`warning: a lower step is still newer than a higher one. If no step was given up, run \`${command}\``);
  const highest = all.findLast(({ lastFile }) => lastFile !== undefined);
  if (highest?.state === 'undersized') output.note(`warning: ${highest.url} is undersized; if it is whole, accept it`);
  return conflicting.length === 0 && highest?.state === 'complete';
}

const tagsAtOnce = 8;

export const checkpointKeep = defineCommand({
  name: 'checkpoint keep',
  text: 'mark a checkpoint so that no checkpoint rule deletes it',
  arguments: [{ name: 'checkpoint', text: 'its URL, as `checkpoint ls` prints it' }],
  options: ['keepOff', ...endpointOptionNames],
  run: async (call, context) => {
    const path = parseS3Location(call.args[0] ?? '');
    const { bucket } = path;
    const isKept = !call.options.keepOff;
    using client = await connectS3(call, context, tagsAtOnce);
    const checkpoint = await findCheckpoint(client, path);
    // A deletion begins with the last file, so a tag there either stops it or fails.
    const file = checkpoint?.lastFile ?? checkpoint?.newestOtherFile;
    if (checkpoint === undefined || file === undefined) throw notFound(path, 'checkpoint');
    const { url, state } = checkpoint;
    const mark = async ({ key }: { readonly key: string }) => {
      const { [keepTag]: value, ...others } = await client.getTags({ bucket, key });
      if (isKept) await client.putTags({ bucket, key }, { ...others, [keepTag]: value ?? 'true' });
      else if (value !== undefined) await client.putTags({ bucket, key }, others);
    };
    if (isKept || !url.endsWith('/')) await mark(file);
    else
      for await (const { objects } of client.list(bucket, { prefix: parseS3Location(url).key }))
        await mapBounded(objects, tagsAtOnce, mark);
    if (isKept && state !== 'complete') context.output.note(`warning: the checkpoint is still ${state}`);
    const result = isKept ? 'is marked to be kept' : 'is no longer marked; a rule may delete it after further saves';
    context.output.value({ url, state, isKept }, () => `${printLine(url)} ${result}\n`);
    return exitCodes.ok;
  },
});

function notFound(path: S3Path, what: string): CopysetError {
  const error = new CopysetError('not_found', `no rule finds a ${what} at ${printS3Location(path)}`);
  return withHint(error, '`copyset checkpoint ls` prints the URLs. A restore into the bucket must have ended');
}
