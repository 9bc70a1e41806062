/** What the store does for the checkpoints that are marked to be kept, apart from sparing them. */

import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { sh } from '../../base/shell.ts';
import { markKey } from '../../contracts/checkpoints/commit-keys.ts';
import { keepTag } from '../../contracts/checkpoints/contract.ts';
import { findCurrent, stillCurrent } from '../../store/catalog/find-version.ts';
import { putObject } from '../../store/object/objects.ts';
import { type Checkpoint, isKept, type RunReader } from './run-reader.ts';

/** Adds the mark to a checkpoint that has only the tag, which a directory and a second upload would lose. */
export async function markTagged(run: RunReader, { path, taggedKey, hasMark }: Checkpoint): Promise<void> {
  if (taggedKey === undefined || hasMark) return;
  const { context, bucket, call } = run;
  const tagged = await findCurrent(context.kv, bucket, taggedKey, call);
  if (tagged.current?.record.tags?.[keepTag] === undefined) return;
  async function* nothing() {}
  const body = { buffers: nothing(), declaredBytes: 0, md5: undefined, seal: async () => ({ checksum: undefined }) };
  const mark = { bucket: bucket.name, key: markKey(path) };
  try {
    await putObject(context, mark, { body, headers: { metadata: {} } }, call, stillCurrent(bucket, tagged));
  } catch (error) {
    // The tag still counts, and the next pass tries again. A full bucket or disk must not stop the deletions.
    if (!isCopysetError(error, 'precondition_failed', 'request.too_large', 'disk.full')) throw error;
  }
}

type Rollback = { readonly path: string; readonly step: number };

/** After a rollback, the job saves the higher steps again. Throws `request.invalid` if one of those is kept. */
export async function requireNoneKeptAbove(run: RunReader, rollback: Rollback): Promise<void> {
  for await (const commit of run.commits()) {
    if (commit.isReplaced || (commit.header?.step ?? 0) <= rollback.step) continue;
    const found = await run.inspect(commit);
    if (typeof found === 'string' || found.path === rollback.path || !isKept(found)) continue;
    throw new CopysetError(
      'request.invalid',
      `Step ${found.step} is marked to be kept, and the job would overwrite it after a rollback to step ` +
        `${rollback.step}. Move it aside, and roll back again: \`${commandsToMove(run, found)}\``,
    );
  }
}

/** Returns why a mark would not save this checkpoint, if a rollback has given it up. */
export async function problemOfKeeping(run: RunReader, checkpoint: Checkpoint): Promise<string | undefined> {
  const reached = (await run.newestHeader())?.step;
  if (reached === undefined || reached >= checkpoint.step || checkpoint.change !== undefined) return undefined;
  return (
    `The run was rolled back and is at step ${reached}, so the job would overwrite step ${checkpoint.step}. To keep ` +
    `it, move it aside: \`${commandsToMove(run, checkpoint)}\``
  );
}

/**
 * The new place is a run of its own with one checkpoint, which no rule deletes. It lies within the old run, so that the
 * job's key may write there. Its name has the number of the commit, so a later save of that step gets another one.
 */
function commandsToMove(run: RunReader, kept: Checkpoint): string {
  const from = run.urlOf(kept.path);
  const to = run.urlOf(`${run.folder}kept-${kept.commit.number}/${kept.checkpoint}`);
  const unmark = sh`copyset checkpoint keep ${from} --off`;
  if (kept.missingFiles === kept.fileCount) return unmark;
  const move = sh`copyset mv ${kept.path.endsWith('/') ? ['-r'] : []} ${from} ${to}`;
  return [move, sh`copyset checkpoint commit ${to} --step ${kept.step}`, ...(isKept(kept) ? [unmark] : [])].join(
    ' && ',
  );
}
