/**
 * Decides which checkpoints of a run may be deleted, and from which one a job resumes. This file does no I/O.
 *
 * Steps alone would delete the new checkpoints of a run that was rolled back. Times alone fail when a clock jumps, and
 * revisions alone when a move rewrites records. So a checkpoint goes only if all three agree:
 *
 * 1. Two checkpoints *conflict* if their steps are equal, or if a file of the lower is newer than the last file of the
 *    higher. Both stay, and neither supersedes anything, because only the user knows which one is good.
 * 2. B *supersedes* A if B is complete and safe, has a higher step and at least half of A's bytes, and its last file is
 *    later than every file of A.
 * 3. A checkpoint is *due* when `keep` others supersede it, unless it is exempt. Where rules overlap, all must agree.
 */
import { assert, present } from '../../base/assert.ts';
import type { CheckpointRule, CheckpointState, KeepReason } from '../../base/checkpoints/contract.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import { isReplicated } from '../../store/catalog/replicated.ts';
import type { Scanned } from '../../store/catalog/stored.ts';
import type { Revision } from '../../store/kv/kv.ts';

/** When an object, an upload or a part was written, and which commit last changed its record. */
export type Write = { readonly atMs: number; readonly revision: Revision };

export type Checkpoint = {
  /** The key of its object, or its folder with the final slash. */
  readonly path: string;
  readonly step: number;
  readonly state: CheckpointState;
  readonly bytes: number;
  readonly lastFile?: Scanned<VersionRecord> | undefined;
  /** The greatest time and the greatest revision among its objects, uploads and parts. */
  readonly newest: Write;
  /** Whether one of its files has the tag `copyset-keep`. Any file counts, because rules can change the last one. */
  readonly isTagged?: boolean;
  /** Whether object lock protects one of its files. */
  readonly isLocked: boolean;
  /** Whether it contains a checkpoint of another rule, or lies inside one. */
  readonly isNested: boolean;
};

/** The checkpoints that one rule finds in one folder. */
export type Series = { readonly rule: CheckpointRule; readonly checkpoints: readonly Checkpoint[] };

export type Run = readonly Series[];

export type Verdict = {
  readonly checkpoint: Checkpoint;
  readonly isDue: boolean;
  readonly keptBecause?: KeepReason | undefined;
  /** The files to delete first. There are several only if overlapping rules name different ones. */
  readonly lastFiles: readonly Scanned<VersionRecord>[];
  /** The checkpoints that make it due: `keep` for each rule, with the highest step first. */
  readonly successors: readonly Checkpoint[];
};

/** Says whether a complete checkpoint is durable enough to replace others. */
type IsSafe = (checkpoint: Checkpoint, rule: CheckpointRule) => boolean;

/** Judging blocks the thread, and a tenant can write a run in which each checkpoint is compared with all others. */
const maxComparisons = 4_000_000;

type Effort = { comparisons: number };

/** Tags and moves give a last file a new revision. So a file that is this much newer counts with any revision. */
const clearlyNewerMs = 60_000;

export function writeOf({ record, revision }: Scanned<{ readonly modifiedAtMs: number }>): Write {
  return { atMs: record.modifiedAtMs, revision };
}

function isLater(one: Write, other: Write): boolean {
  return one.atMs > other.atMs && one.revision >= other.revision;
}

/** Returns the state of a folder, given its last file and all its files. */
export function stateOf(last: Write | undefined, files: readonly Write[]): CheckpointState {
  if (last === undefined) return 'incomplete';
  return files.some((file) => isLater(file, last) || file.atMs > last.atMs + clearlyNewerMs) ? 'changed' : 'complete';
}

/** Returns one verdict for each checkpoint, by ascending step. Throws `request.too_large` if that takes too long. */
export function judgeRun(run: Run, isSafe: IsSafe): Verdict[] {
  const effort = { comparisons: 0 };
  const byPath = new Map<string, Verdict>();
  for (const verdict of run.flatMap((series) => judgeSeries(series, isSafe, effort))) {
    const other = byPath.get(verdict.checkpoint.path);
    byPath.set(verdict.checkpoint.path, other === undefined ? verdict : agreement(other, verdict));
  }
  return [...byPath.values()].sort((left, right) => byStep(left.checkpoint, right.checkpoint));
}

function byStep(left: Checkpoint, right: Checkpoint): number {
  return left.step - right.step;
}

function judgeSeries({ rule, checkpoints }: Series, isSafe: IsSafe, effort: Effort): Verdict[] {
  const { keep = Number.POSITIVE_INFINITY } = rule;
  assert(keep >= 1, 'a rule keeps at least one checkpoint');
  const ascending = checkpoints.toSorted(byStep);
  const conflicting = findConflicts(ascending);
  const complete = ascending.filter(({ state }) => state === 'complete').reverse();
  const undisputed = complete.filter((checkpoint) => !conflicting.has(checkpoint));
  const safe = undisputed.filter((checkpoint) => isSafe(checkpoint, rule));
  return ascending.map((checkpoint) => {
    const lastFiles = checkpoint.lastFile === undefined ? [] : [checkpoint.lastFile];
    const kept = (keptBecause: KeepReason) => ({ checkpoint, isDue: false, keptBecause, lastFiles, successors: [] });
    const exemption = conflicting.has(checkpoint) ? 'conflict' : exemptionOf(checkpoint, rule);
    if (exemption !== undefined) return kept(exemption);
    if (checkpoint.step >= (complete[keep - 1]?.step ?? 0)) return kept('newest');
    const successors = findSuccessors(checkpoint, safe, keep, effort);
    if (successors.length === keep) return { checkpoint, isDue: true, lastFiles, successors };
    return kept(
      findSuccessors(checkpoint, undisputed, keep, effort).length === keep ? 'not-durable' : 'not-superseded',
    );
  });
}

/** One sweep finds the higher checkpoint of each conflicting pair, and one the lower. */
function findConflicts(ascending: readonly Checkpoint[]): Set<Checkpoint> {
  const conflicting = new Set<Checkpoint>();
  let newestBelowMs = 0;
  for (const [index, checkpoint] of ascending.entries()) {
    const hasTwin = [ascending[index - 1]?.step, ascending[index + 1]?.step].includes(checkpoint.step);
    if (hasTwin || newestBelowMs > finishedAtMs(checkpoint)) conflicting.add(checkpoint);
    newestBelowMs = Math.max(newestBelowMs, checkpoint.newest.atMs);
  }
  let oldestAboveMs = Number.POSITIVE_INFINITY;
  for (const checkpoint of ascending.toReversed()) {
    if (checkpoint.newest.atMs > oldestAboveMs) conflicting.add(checkpoint);
    oldestAboveMs = Math.min(oldestAboveMs, finishedAtMs(checkpoint));
  }
  return conflicting;
}

function finishedAtMs({ lastFile }: Checkpoint): number {
  return lastFile?.record.modifiedAtMs ?? Number.POSITIVE_INFINITY;
}

function exemptionOf(checkpoint: Checkpoint, { keep, every }: CheckpointRule): KeepReason | undefined {
  if (keep === undefined) return 'no-keep';
  if (every !== undefined && checkpoint.step % every === 0) return 'every';
  if (checkpoint.isTagged) return 'tag';
  if (checkpoint.isLocked) return 'locked';
  return checkpoint.isNested ? 'other-rule' : undefined;
}

/** Returns at most `keep` of the candidates, which are complete and sorted by descending step. */
function findSuccessors(
  older: Checkpoint,
  candidates: readonly Checkpoint[],
  keep: number,
  effort: Effort,
): Checkpoint[] {
  if (effort.comparisons > maxComparisons)
    throw new CopysetError(
      'request.too_large',
      `The run of ${older.path} needs too many comparisons, so it is not judged. Move or delete some checkpoints`,
    );
  const successors: Checkpoint[] = [];
  for (const candidate of candidates) {
    if (successors.length === keep || candidate.step <= older.step) break;
    effort.comparisons += 1;
    if (candidate.bytes === 0 || 2 * candidate.bytes < older.bytes) continue;
    const lastFile = present(candidate.lastFile, 'the last file of a complete checkpoint');
    if (isLater(writeOf(lastFile), older.newest)) successors.push(candidate);
  }
  return successors;
}

/** Combines what two rules say about one checkpoint. It is complete, or due, only if both say so. */
function agreement(one: Verdict, other: Verdict): Verdict {
  const isDue = one.isDue && other.isDue;
  const lastFiles = new Map([...one.lastFiles, ...other.lastFiles].map((file) => [file.record.key, file]));
  return {
    checkpoint: one.checkpoint.state === 'complete' ? other.checkpoint : one.checkpoint,
    isDue,
    keptBecause: other.keptBecause === 'conflict' ? 'conflict' : (one.keptBecause ?? other.keptBecause),
    lastFiles: [...lastFiles.values()],
    // Only a deletion needs this list, which is costly to make for all checkpoints at once.
    get successors() {
      const both = isDue ? [...one.successors, ...other.successors] : [];
      return [...new Map(both.map((each) => [each.lastFile?.record.key, each])).values()].sort(byStep).reverse();
    },
  };
}

/**
 * Returns the complete checkpoint with the highest step, given the result of `judgeRun`. A job must not resume from it
 * if it has a `rival`: a complete checkpoint that has the same step or is newer. Revisions do not count here, because
 * a tag, a move or the scan of a replica would otherwise hide a rollback.
 */
export function findLatest(verdicts: readonly Verdict[]) {
  const complete = verdicts.map(({ checkpoint }) => checkpoint).filter(({ state }) => state === 'complete');
  const highest = complete.pop();
  if (highest === undefined) return undefined;
  const rival = complete.findLast((each) => each.step === highest.step || finishedAtMs(each) > finishedAtMs(highest));
  return { highest, rival };
}

/** Returns in how many sites a checkpoint must be durable before it supersedes another one. */
export function requiredSites(rule: CheckpointRule, bucket: BucketRecord): number {
  return rule.sites ?? (isReplicated(bucket) ? 2 : 1);
}
