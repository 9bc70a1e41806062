/** Sums up a pass for `status`: which checkpoints conflict, and why a run has many more than its rule keeps. */
import { keepReasons } from '../../base/checkpoints/contract.ts';
import type { BucketId } from '../../base/ids.ts';
import type { Verdict } from './judge.ts';
import type { PrunedRun } from './prune-run.ts';
import type { CheckpointPass, RunFinding } from './records.ts';

const maxFindingsPerKind = 5;
const maxNamedConflicts = 6;

const reasons = {
  ...keepReasons,
  due: 'waiting for the grace period',
  incomplete: 'without the last file',
  undersized: 'much smaller than earlier steps',
  changed: 'changed after the last file was written',
};

type Reason = keyof typeof reasons;

/** The user has asked for these, or a finding of its own reports them. */
const expectedReasons: readonly Reason[] = ['due', 'tag', 'locked', 'no-keep', 'conflict'];

export function emptySummary(bucketId: BucketId): CheckpointPass {
  return { bucketId, runs: 0, checkpoints: 0, dueCheckpoints: 0, troubledRuns: 0, findings: [] };
}

export function withRun(summary: CheckpointPass, folder: string, pruned: PrunedRun): CheckpointPass {
  const { remaining } = pruned;
  if (remaining.length === 0) return summary;
  return {
    ...withFindings(summary, [...findConflict(folder, remaining), ...findSurplus(folder, pruned)]),
    runs: summary.runs + 1,
    checkpoints: summary.checkpoints + remaining.length,
    dueCheckpoints: summary.dueCheckpoints + remaining.filter(({ isDue }) => isDue).length,
  };
}

/** Adds the findings about one run. */
export function withFindings(summary: CheckpointPass, found: readonly RunFinding[]): CheckpointPass {
  const { findings, troubledRuns } = summary;
  const hasRoom = ({ kind }: RunFinding) => findings.filter((each) => each.kind === kind).length < maxFindingsPerKind;
  return {
    ...summary,
    findings: [...findings, ...found.filter(hasRoom)],
    troubledRuns: troubledRuns + Number(found.some(({ kind }) => kind !== 'crowded')),
  };
}

function findConflict(folder: string, verdicts: readonly Verdict[]): RunFinding[] {
  const conflicting = verdicts.filter(({ keptBecause }) => keptBecause === 'conflict');
  if (conflicting.length === 0) return [];
  const names = conflicting
    .slice(0, maxNamedConflicts)
    .map(
      ({ checkpoint: { path, state } }) => path.slice(folder.length) + (state === 'undersized' ? ' (undersized)' : ''),
    );
  const more = conflicting.length > names.length ? ` and ${conflicting.length - names.length} more` : '';
  return [{ kind: 'conflict', run: folder, detail: `${names.join(', ')}${more}` }];
}

function findSurplus(folder: string, { run, remaining }: PrunedRun): RunFinding[] {
  const keep = run.reduce((sum, { rule, checkpoints }) => sum + (checkpoints.length > 0 ? (rule.keep ?? 0) : 0), 0);
  const kept = remaining.map(reasonOf).filter((reason) => reason !== 'every');
  if (keep === 0 || kept.length <= 2 * keep) return [];
  const isStuck = kept.filter((reason) => !expectedReasons.includes(reason)).length > 2 * keep;
  const counts = [...Map.groupBy(kept, (reason) => reasons[reason])].map(([text, all]) => `${text} (${all.length})`);
  const detail = `${kept.length} checkpoints instead of ${keep}: ${counts.join('; ')}`;
  return [{ kind: isStuck ? 'stuck' : 'crowded', run: folder, detail }];
}

function reasonOf({ checkpoint: { state }, keptBecause }: Verdict): Reason {
  return keptBecause === 'newest' && state !== 'complete' ? state : (keptBecause ?? 'due');
}
