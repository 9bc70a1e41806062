/** Commits one checkpoint, those of an existing run, or those of a copy. The bucket's home checks each request. */

import { mapBounded } from '../../../base/async/promises.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import type { S3Client, S3Path } from '../../../clients/s3/client.ts';
import { type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { type Output, printBytes, printLine } from '../../../clients/terminal/print.ts';
import { firstObject } from '../../../clients/transfer/first-object.ts';
import type { ClientCommit } from '../../../contracts/checkpoints/contract.ts';
import type { Notes } from '../../../contracts/checkpoints/provenance.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { parseS3Location, prefixBelow, printS3Location } from '../../common/s3-location.ts';
import { compareCopy, comparisonsAtOnce } from '../checkpoints/compare-copy.ts';
import { redirectDeepSpeed } from '../checkpoints/deepspeed.ts';
import { stepReader } from '../checkpoints/step-names.ts';
import { hubBucketOf } from '../hub/hub-location.ts';
import { defineCommand } from '../options/table.ts';
import { listRuns } from './checkpoints.ts';

type Session = { readonly client: S3Client; readonly output: Output; readonly bucket: string };

type Checks = Omit<Extract<ClientCommit, { step: number }>, 'path' | 'step'>;

export const checkpointCommit = defineCommand({
  name: 'checkpoint commit',
  text: 'say that a save has succeeded, so that jobs resume from it and rules count it',
  arguments: [{ name: 'url', text: "the checkpoint's folder or object; with --each or --copied, the run" }],
  options: [
    'step',
    'trainingData',
    'note',
    'rollback',
    'each',
    'lastFile',
    'copied',
    'allowSmaller',
    'force',
    ...endpointOptionNames,
  ],
  run: async (call, context) => {
    const { step, rollback, each, lastFile, copied, allowSmaller, force, trainingData: urls, note } = call.options;
    const { bucket, key } = parseS3Location(call.args[0] ?? '');
    if ([step !== undefined, each !== undefined, copied].filter(Boolean).length !== 1)
      throw invalid('give --step for one checkpoint, or either --each or --copied for a run');
    if (rollback && step === undefined) throw invalid('--rollback needs one checkpoint and its --step');
    if (each?.endsWith('/') && lastFile === undefined)
      throw invalid('--each needs --last-file, the file that a save writes after all others, such as .metadata');
    if (lastFile !== undefined && (copied || each?.endsWith('/') === false))
      throw invalid('only a folder that is committed has a last file; leave out --last-file');
    if (copied && (urls ?? note) !== undefined)
      throw invalid('--copied keeps the data and the notes; leave out --data and --note');
    const provenance = { data: urls && { urls, hub: hubBucketOf(context) }, notes: note && parseNotes(note) };
    using client = await connectS3(call, context, comparisonsAtOnce);
    const session = { client, bucket, output: context.output };
    const checks = { lastFile, isAnyOrder: force, allowsSmaller: allowSmaller, ...provenance };
    if (step === undefined) {
      const run = { bucket, key: prefixBelow(key) };
      return each === undefined
        ? await renewEach(session, run, { force })
        : await commitEach(session, run, each, checks);
    }
    const url = await commit(session, { path: key, step, isRollback: rollback, ...checks });
    if (rollback) await redirectDeepSpeed(client, parseS3Location(url), context.output);
    return exitCodes.ok;
  },
});

function parseNotes(items: readonly string[]): Notes {
  const notes = new Map<string, string>();
  for (const item of items) {
    const [, name, text = ''] = /^([^=]+)=(.*)$/s.exec(item) ?? [];
    if (name === undefined) throw invalid(`write a note as NAME=TEXT, not as ${printLine(item)}`);
    if (notes.has(name)) throw invalid(`the note ${printLine(name)} is given twice; give it once`);
    notes.set(name, text);
  }
  return Object.fromEntries(notes);
}

/** Returns the URL of the checkpoint. */
async function commit({ client, bucket, output }: Session, request: ClientCommit): Promise<string> {
  const { checkpoint, isWritten, warnings } = await client.commitCheckpoint(bucket, request);
  const { url, step, files, bytes, data } = checkpoint;
  const from = data === undefined ? '' : `, trained on ${data.map((each) => each.url).join(', ')}`;
  const what = `${printLine(url)} as step ${step}: ${counted(files, 'file')}, ${printBytes(bytes)}${from}`;
  output.value(
    { ...checkpoint, isWritten, warnings },
    () => `${isWritten ? 'Committed' : 'Already committed'} ${what}\n`,
  );
  for (const warning of warnings) output.note(`warning: ${warning}`);
  return url;
}

/** Says why one checkpoint was refused, so that the command can go on with the others. */
function skip({ output }: Session, error: unknown): void {
  if (!isCopysetError(error, 'request.invalid')) throw error;
  output.note(`skipped: ${error.message}`);
}

/** A save that is still running is no failure, so the exit code says only whether a job can resume afterwards. */
async function commitEach(session: Session, run: S3Path, template: string, checks: Checks): Promise<ExitCode> {
  const { client, bucket, output } = session;
  const found = await findNamed(client, run, template);
  const latest = await client.latestCheckpoint(bucket, run.key, { atHome: true });
  // The store accepts no lower step, so the cost of a repeated call does not grow with the run.
  const reachedStep = latest.outcome === 'found' ? latest.checkpoint.step : 0;
  const candidates = found.filter(({ step }) => step >= reachedStep);
  const findEarlier = async ({ path }: { readonly path: string }) =>
    (await client.checkpointProgress(bucket, path, { atHome: true })).checkpoint;
  const committed = await mapBounded(candidates, 1, findEarlier);
  // The store knows that the higher steps with a commit were given up, so their order does not matter.
  const compared = candidates.filter(({ step }, at) => step === reachedStep || committed[at] === undefined);
  if (!checks.isAnyOrder && compared.length > 1) await requireSavedInOrder(session, compared, checks);
  for (const [at, { path, step }] of candidates.entries()) {
    const earlier = committed[at];
    if (earlier?.missingFiles) output.note(`skipped: ${earlier.url} lacks a file of its earlier commit`);
    else if (earlier?.state !== 'intact')
      await commit(session, { path, step, ...checks }).catch((error: unknown) => skip(session, error));
  }
  if (found.length === 0) output.note(`warning: nothing in ${printS3Location(run)} is named like ${template}`);
  return await reportLatest(session, run);
}

type Named = { readonly path: string; readonly step: number };

/** After a rollback, the highest steps are abandoned. Jobs would resume from them, and rules delete the others. */
async function requireSavedInOrder({ client, bucket }: Session, saves: readonly Named[], { lastFile = '' }: Checks) {
  const urlOf = ({ path }: Named) => printLine(printS3Location({ bucket, key: path }));
  let previous: { readonly save: Named; readonly atMs: number } | undefined;
  for (const save of saves) {
    const key = save.path + lastFile;
    const last = await firstObject(client, { bucket, key });
    if (last?.key !== key) continue;
    const atMs = last.modifiedAtMs;
    if (previous !== undefined && previous.save.step < save.step && atMs < previous.atMs) {
      throw new CopysetError(
        'precondition_failed',
        `${urlOf(previous.save)} was saved after ${urlOf(save)}, so nothing was committed. If the run was rolled ` +
          'back, remove the saves that it has given up. After a copy that kept no order, add --force',
      );
    }
    previous = { save, atMs };
  }
}

/** Returns the checkpoints whose names fit, by ascending step. The listing may lag, so the home has the last word. */
async function findNamed(client: S3Client, { bucket, key: run }: S3Path, template: string) {
  const stepOf = stepReader(template);
  const found: Named[] = [];
  const prefix = `${run}${template.slice(0, template.indexOf('{'))}`;
  for await (const { objects, commonPrefixes } of client.list(bucket, { prefix, delimiter: '/' }))
    for (const path of [...commonPrefixes, ...objects.map(({ key }) => key)]) {
      const step = stepOf(path.slice(run.length));
      if (step !== undefined) found.push({ path, step });
    }
  return found.sort((left, right) => left.step - right.step);
}

async function renewEach(session: Session, run: S3Path, options: { readonly force: boolean }): Promise<ExitCode> {
  const { checkpoints = [] } = (await readRun(session.client, run)) ?? {};
  for (const { url } of checkpoints.filter(({ state }) => state === 'changed')) {
    const checkpoint = parseS3Location(url);
    await compareCopy(session.client, checkpoint, options)
      .then((etags) => commit(session, { path: checkpoint.key, isCopied: true, etags }))
      .catch((error: unknown) => skip(session, error));
  }
  return await reportLatest(session, run);
}

/** Returns undefined if the folder is no run yet. In a listing, it comes before the runs below it. */
async function readRun(client: S3Client, path: S3Path) {
  for await (const listed of listRuns(client, { bucket: path.bucket, prefix: path.key }, { atHome: true }))
    return listed.run.url === printS3Location(path) ? listed : undefined;
  return undefined;
}

async function reportLatest({ client, output }: Session, run: S3Path): Promise<ExitCode> {
  const latest = await client.latestCheckpoint(run.bucket, run.key, { atHome: true });
  if (latest.outcome === 'unclear') throw new CopysetError('conflict', `a job cannot resume. ${latest.problem}`);
  if (latest.outcome !== 'found') return exitCodes.ok;
  output.note(`A job resumes from step ${latest.checkpoint.step}.`);
  for (const warning of latest.warnings) output.note(`warning: ${warning}`);
  return exitCodes.ok;
}

function invalid(message: string): CopysetError {
  return new CopysetError('request.invalid', message);
}
