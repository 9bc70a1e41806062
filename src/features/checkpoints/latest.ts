/** Decides from which checkpoint a job resumes. It uses only the commits, and never a name or a date. */

import { cmd } from '../../base/shell.ts';
import { printBytes } from '../../clients/terminal/print.ts';
import type { LatestCheckpoint } from '../../contracts/checkpoints/contract.ts';
import { isFolderMarker } from '../../contracts/checkpoints/folder-marker.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { isReplica } from '../../store/catalog/replicated.ts';
import type { Describe } from './describe.ts';
import type { Checkpoint, Commit, RunReader } from './run-reader.ts';
import { findOutside, type Outside } from './uncommitted.ts';

/** `newest` is undefined if the run has no commit. `chosen` is the checkpoint to resume from. */
type Choice = { readonly newest?: Checkpoint | 'unreadable'; readonly chosen?: Checkpoint };

/** A refusal looks this far for a checkpoint to which the run could be rolled back. */
const maxCandidates = 10;
const maxSearchedCommits = 500;

/** `commits` are all those of the run, beginning with the newest. */
export async function choose(run: RunReader, commits: Iterable<Commit> | AsyncIterable<Commit>): Promise<Choice> {
  let newest: Checkpoint | undefined;
  for await (const found of inspectEach(run, commits)) {
    if (found === 'unreadable') return { newest: newest ?? found };
    if (found.change === undefined && found.step < (newest?.step ?? Infinity))
      return { newest: newest ?? found, chosen: found };
    if (newest !== undefined) break;
    newest = found;
  }
  return newest === undefined ? {} : { newest };
}

async function* inspectEach(run: RunReader, commits: Iterable<Commit> | AsyncIterable<Commit>) {
  for await (const commit of commits) {
    const found = commit.isReplaced ? 'gone' : await run.inspect(commit);
    if (found !== 'gone') yield found;
  }
}

/** A caller that has already read the run's commits and the files outside them passes both. */
export async function findLatest(
  run: RunReader,
  describe: Describe,
  known?: { readonly commits: readonly Commit[]; readonly outside: Outside },
): Promise<LatestCheckpoint> {
  if (run.bucket.restore !== undefined) return { outcome: 'unclear', problem: unfinishedRestore(run.bucket) };
  const commits = known?.commits ?? run.commits();
  const { newest, chosen } = await choose(run, commits);
  if (chosen === undefined) {
    // A job should try again during an outage, but a listing must go on with the other runs.
    if (run.outage !== undefined && known === undefined) throw run.outage;
    if (isReplica(run.bucket)) return { outcome: 'ask-home' };
    if (newest !== undefined) return { outcome: 'unclear', problem: await explainChange(run, newest) };
    return (await hasFiles(run)) ? { outcome: 'unclear', problem: explainNoCommit(run) } : { outcome: 'none' };
  }
  const warnings: string[] = [];
  if (typeof newest === 'object' && newest !== chosen)
    warnings.push(
      `Step ${newest.step} is passed over, because ${newest.change}. A job was probably killed while it saved that ` +
        'step again. If the run is being copied, wait until that has ended.',
    );
  const { newBytes } = known?.outside ?? (await findNewFiles(run));
  if (newBytes > 2 * chosen.bytes)
    warnings.push(
      `${printBytes(newBytes)} were written to the run after its newest commit, so the job may be saving without ` +
        `committing. ${cmd`copyset checkpoint ls ${run.urlOf(run.folder)}`} shows those files.`,
    );
  return { outcome: 'found', checkpoint: describe(chosen), warnings };
}

/** A job must not wait long for a warning, so only `status` and listings search a run with many commits. */
async function findNewFiles(run: RunReader): Promise<Pick<Outside, 'newBytes'>> {
  const commits: Commit[] = [];
  for await (const commit of run.commits()) if (commits.push(commit) > maxSearchedCommits) return { newBytes: 0 };
  return await findOutside(run, commits);
}

async function hasFiles(run: RunReader): Promise<boolean> {
  for await (const { record } of run.files(run.folder)) if (!isFolderMarker(record)) return true;
  return false;
}

function explainNoCommit(run: RunReader): string {
  const url = run.urlOf(run.folder);
  return (
    `${url} has files, but no commit. If one of its checkpoints is whole, commit it with ` +
    '`copyset checkpoint commit URL --step N`, or all of them with --each. If the run is being copied, finish ' +
    'that. To start from scratch, use an empty folder'
  );
}

async function explainChange(run: RunReader, newest: Checkpoint | 'unreadable'): Promise<string> {
  const url = run.urlOf(run.folder);
  const cause =
    newest === 'unreadable'
      ? `The newest commit of ${url} cannot be read${run.outage ? `: ${run.outage.message}` : ''}.`
      : `Step ${newest.step} of ${url} has changed since its commit: ${newest.change}. If the run is being copied, ` +
        `finish that, and then run ${cmd`copyset checkpoint commit ${url} --copied`}.`;
  const intact = await findIntact(run);
  const rollback =
    intact &&
    `To resume from step ${intact.step}, run ` +
      `${cmd`copyset checkpoint commit ${run.urlOf(intact.path)} --step ${intact.step} --rollback`}.`;
  const other = 'If you know that a checkpoint is whole, commit it. To start from scratch, use an empty folder';
  return [cause, rollback, other].filter(Boolean).join(' ');
}

async function findIntact(run: RunReader): Promise<Checkpoint | undefined> {
  let count = 0;
  for await (const found of inspectEach(run, run.commits())) {
    if (found !== 'unreadable' && found.change === undefined) return found;
    if (++count === maxCandidates) break;
  }
  return undefined;
}

function unfinishedRestore({ name }: BucketRecord): string {
  return `A restore into bucket ${name} has not ended, so the run may lack commits and files. Finish it first`;
}
