/** Sums up a pass for `status`: where a job could not resume, and why a run has many more than its rule keeps. */
import { keepReasons } from '../../contracts/checkpoints/contract.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Run } from './read-run.ts';
import type { CheckpointPass, RunFinding } from './records.ts';

const maxFindingsPerKind = 5;

const reasons = { ...keepReasons, due: 'waiting for the grace period' };
type Reason = keyof typeof reasons;

/** The user has asked for these. */
const expectedReasons: readonly Reason[] = ['due', 'tag', 'locked'];

export function emptySummary(bucketId: BucketId): CheckpointPass {
  return { bucketId, runs: 0, checkpoints: 0, dueCheckpoints: 0, troubledRuns: 0, findings: [] };
}

export function withRun(summary: CheckpointPass, folder: string, run: Run, nowMs: number): CheckpointPass {
  const { verdicts } = run;
  const found = [...findDoubt(run, nowMs), ...findSurplus(run)].map((finding) => ({ ...finding, run: folder }));
  return {
    ...withFindings(summary, found),
    runs: summary.runs + 1,
    checkpoints: summary.checkpoints + verdicts.length,
    dueCheckpoints: summary.dueCheckpoints + verdicts.filter(({ keptBecause }) => keptBecause === undefined).length,
  };
}

/** Adds the findings about one run. */
export function withFindings(summary: CheckpointPass, found: readonly RunFinding[]): CheckpointPass {
  const { findings, troubledRuns } = summary;
  const isBelowLimit = ({ kind }: RunFinding) =>
    findings.filter((each) => each.kind === kind).length < maxFindingsPerKind;
  return {
    ...summary,
    findings: [...findings, ...found.filter(isBelowLimit)],
    troubledRuns: troubledRuns + Number(found.some(({ kind }) => kind !== 'crowded')),
  };
}

type Found = Omit<RunFinding, 'run'>;

function findDoubt({ info: { latest }, commits, outside, retention }: Run, nowMs: number): Found[] {
  // Every run has files and no commit during its first save.
  if (commits.length === 0 && nowMs - outside.oldestMs < retention.graceMs) return [];
  if (latest.outcome === 'unclear') return [{ kind: 'resume', detail: `${latest.problem}.` }];
  if (latest.outcome !== 'found' || latest.warnings.length === 0) return [];
  const { run, step } = latest.checkpoint;
  return [{ kind: 'resume', detail: `A job of ${run} would resume from step ${step}. ${latest.warnings.join(' ')}` }];
}

function findSurplus({ info: { problem }, retention: { keep }, verdicts }: Run): Found[] {
  if (keep === undefined) return [];
  if (problem !== undefined) return [{ kind: 'failed', detail: problem }];
  const kept = verdicts
    // A checkpoint that somebody has deleted by hand has left only its commit.
    .filter(({ checkpoint, keptBecause }) => keptBecause !== 'every' && checkpoint.missingFiles < checkpoint.fileCount)
    .map(({ keptBecause }): Reason => keptBecause ?? 'due');
  if (kept.length <= 2 * keep) return [];
  const isStuck = kept.filter((reason) => !expectedReasons.includes(reason)).length > 2 * keep;
  const counts = [...Map.groupBy(kept, (reason) => reasons[reason])].map(([text, all]) => `${text} (${all.length})`);
  const detail = `${kept.length} checkpoints instead of ${keep}: ${counts.join('; ')}`;
  return [{ kind: isStuck ? 'stuck' : 'crowded', detail }];
}
