/** Reads and judges a whole run. Listings, previews and the job that deletes all use this result. */

import { cmd } from '../../base/shell.ts';
import type { RunInfo } from '../../contracts/checkpoints/contract.ts';
import { chooseCold } from './cold.ts';
import type { Durability } from './describe.ts';
import { type Judgment, judgeRun, type Retention, retentionOf } from './judge.ts';
import { findLatest } from './latest.ts';
import type { Checkpoint, Commit, RunReader } from './run-reader.ts';
import { allUncommitted, findOutside, type Outside } from './uncommitted.ts';

export type Run = Judgment & {
  readonly info: RunInfo;
  readonly retention: Retention;
  /** The commits and the checkpoints begin with the newest. */
  readonly commits: readonly Commit[];
  readonly checkpoints: readonly Checkpoint[];
  /** The checkpoints that the rules send, or have sent, to the cold placement. */
  readonly cold: ReadonlySet<Checkpoint>;
  readonly outside: Outside;
};

/** Returns undefined if the folder has no commit, unless a rule names it and it has files of its own. */
export async function readRun(run: RunReader, { describe, countSites }: Durability): Promise<Run | undefined> {
  const retention = retentionOf(run.bucket, run.folder);
  const commits = await Array.fromAsync(run.commits());
  if (commits.length === 0 && !retention.hasRule) return undefined;
  const outside = await findOutside(run, commits);
  if (commits.length === 0 && outside.files === 0) return undefined;
  const checkpoints: Checkpoint[] = [];
  let problem: string | undefined;
  for (const commit of commits.filter(({ isReplaced }) => !isReplaced)) {
    const found = await run.inspect(commit);
    if (typeof found === 'object') checkpoints.push(found);
    // Such a commit could have rolled the run back to any of the checkpoints.
    if (found !== 'unreadable') continue;
    const removal = `remove it with ${cmd`copyset rm ${run.urlOf(commit.key)}`}`;
    const advice = run.outage ? `if its volumes or its key are lost for good, ${removal}` : removal;
    problem ??= `a commit cannot be read; ${advice}`;
  }
  const keep = problem === undefined ? retention.keep : undefined;
  const isSafe = (checkpoint: Checkpoint) => countSites(checkpoint) >= retention.sites;
  const { verdicts, successors } = await judgeRun(checkpoints, { ...retention, keep, isSafe, step: () => run.step() });
  const info = {
    url: run.urlOf(run.folder),
    latest: await findLatest(run, describe, { commits, outside }),
    keep: retention.keep,
    uncommitted: allUncommitted(run, outside, checkpoints),
    problem,
  };
  const explained =
    keep === retention.keep ? verdicts : verdicts.map((each) => ({ ...each, keptBecause: 'unreadable' as const }));
  const cold = new Set(retention.cold ? chooseCold(run, explained, info.latest) : []);
  return { info, retention, commits, checkpoints, cold, outside, verdicts: explained, successors };
}
