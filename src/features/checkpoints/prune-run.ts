/**
 * Judges one run at the bucket's home, deletes the checkpoints whose grace period has ended, and sends those that stay
 * to the cold placement.
 */
import type { Expiry } from '../../store/catalog/lifecycle/expire.ts';
import { isReplicated, readLinkReports } from '../../store/catalog/replicated.ts';
import type { Revision } from '../../store/kv/kv.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { sendToCold } from './cold.ts';
import { type Deletion, deleteCheckpoint, deleteReplaced, revisionOfUploads } from './delete-checkpoint.ts';
import { readDurability } from './describe.ts';
import { Grace, type Sightings } from './grace.ts';
import { judgeRun, type Verdict } from './judge.ts';
import { markTagged } from './marks.ts';
import { type Run, readRun } from './read-run.ts';
import type { RequireReadable } from './readable.ts';
import { type Checkpoint, RunReader } from './run-reader.ts';

export type Pruning = Expiry & {
  readonly context: ObjectContext;
  /** Undefined once the catalog has been confirmed for this run. */
  readonly confirm: (() => Promise<void>) | undefined;
  readonly requireReadable?: RequireReadable | undefined;
  readonly onDeleted: (verdict: Verdict) => void;
};

type RunState = {
  readonly folder: string;
  /** What the previous pass has seen of this run. */
  readonly earlier: Sightings | undefined;
  /** Receives what the next pass needs. It is called before any deletion, and only if a checkpoint is due. */
  readonly remember: (sightings: Sightings) => void;
};

const isDue = ({ keptBecause }: Verdict) => keptBecause === undefined;

/** Returns the run without the verdicts on what has been deleted, or undefined if the folder is no run. */
export async function pruneRun(pruning: Pruning, state: RunState): Promise<Run | undefined> {
  const { context, bucket, signal } = pruning;
  const run = await deleteRipe(pruning, state);
  if (run?.info.latest.outcome !== 'found') return run;
  // Until the newest checkpoint has arrived in another site, a job there resumes from an older one.
  if (Math.max(1, run.info.latest.checkpoint.durableIn.length) >= run.retention.sites)
    await sendToCold(new RunReader(context, bucket.record, state.folder, { signal }), run.cold, pruning);
  return run;
}

async function deleteRipe(pruning: Pruning, state: RunState): Promise<Run | undefined> {
  const { context, bucket, signal } = pruning;
  const reader = new RunReader(context, bucket.record, state.folder, { signal });
  const reached = await readReached(pruning);
  const durability = await readDurability(context.kv, bucket.record, { signal });
  const run = await readRun(reader, durability);
  for (const checkpoint of run?.checkpoints ?? []) await markTagged(reader, checkpoint);
  if (run?.retention.keep === undefined || run.info.problem !== undefined) return run;
  const deletion = { ...pruning, run: reader };
  if (!(await deleteReplacedCommits(deletion, run)) || !run.verdicts.some(isDue)) return run;

  const { retention, checkpoints } = run;
  const uploads = new Map<Checkpoint, Revision>();
  for (const { checkpoint } of run.verdicts.filter(isDue))
    uploads.set(checkpoint, await revisionOfUploads(reader, checkpoint));
  const grace = new Grace(state.earlier, { nowMs: context.clock.monotonicMs(), graceMs: retention.graceMs });
  // Other files in the folder of a successor do not matter, so only its committed ones count.
  const isSafe = (each: Checkpoint) =>
    durability.countSites(each) >= retention.sites && grace.observe(each.writes.committed);
  const { verdicts, successors } = await judgeRun(checkpoints, { ...retention, isSafe, step: () => reader.step() });
  const isQuiet = ([each, revision]: [Checkpoint, Revision]) => grace.observe(`${each.writes.all} ${revision}`);
  const quiet = new Map([...uploads].filter(isQuiet));
  const ripe = verdicts.filter((verdict) => isDue(verdict) && quiet.has(verdict.checkpoint));
  if (pruning.confirm !== undefined && ripe.length > 0) {
    // A missing record could be that of a rollback, or of the file whose tag or lock keeps a checkpoint.
    await pruning.confirm();
    return await deleteRipe({ ...pruning, confirm: undefined }, state);
  }
  state.remember(grace.sightings);
  // The judgment may have taken a commit from the cache, although its blocks have been lost since.
  const needed = [...successors].map(({ path }) => path).concat(checkpoints.map(({ commit }) => commit.key));
  if (ripe.length > 0) await pruning.requireReadable?.(bucket.record, needed, { signal });

  const deleted = new Set<Checkpoint>();
  const newestCommit = run.commits[0]?.number ?? 0;
  // The oldest goes first, because a successor may itself be due.
  for (const verdict of ripe.reverse()) {
    // A replica that has begun a scan, or any change of the run, makes all the verdicts doubtful.
    if ((await readReached(pruning)).some((revision, at) => revision < (reached[at] ?? 0))) break;
    const judged = { ...verdict, newestCommit, uploads: quiet.get(verdict.checkpoint) ?? 0 };
    if (!(await deleteCheckpoint(deletion, judged))) break;
    deleted.add(verdict.checkpoint);
    pruning.onDeleted(verdict);
  }
  return { ...run, verdicts: run.verdicts.filter(({ checkpoint }) => !deleted.has(checkpoint)) };
}

/** A replaced commit would count again after the deletion of its checkpoint. Resolves with whether all have gone. */
async function deleteReplacedCommits(deletion: Deletion, { commits, checkpoints }: Run): Promise<boolean> {
  const newest = new Map(checkpoints.map(({ checkpoint, commit }) => [checkpoint, commit]));
  for (const commit of commits.filter(({ isReplaced }) => isReplaced)) {
    const newer = newest.get(commit.header?.checkpoint ?? '');
    if (newer === undefined || !(await deleteReplaced(deletion, commit, newer))) return false;
  }
  return true;
}

/** Returns for each replica the revision of this site's catalog up to which it has all changes. */
async function readReached({ context, bucket: { record }, signal }: Pruning): Promise<Revision[]> {
  if (!isReplicated(record)) return [];
  const reports = await readLinkReports(context.kv, record, { signal });
  return record.sites.replicas.map((site) => reports.get(site)?.record.revision ?? 0);
}
