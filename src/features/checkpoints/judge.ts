/**
 * Decides which checkpoints of a run may be deleted. This file does no I/O.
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
import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import type { CheckpointFile, CheckpointRule, CheckpointState, KeepReason } from '../../base/checkpoints/contract.ts';
import { versionOf } from '../../base/checkpoints/pattern.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { getOrCreate } from '../../base/memoize.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import { isReplicated } from '../../store/catalog/replicated.ts';
import type { Revision } from '../../store/kv/kv.ts';
import { findUndersized, type Sized } from './sizes.ts';

/** When an object, an upload or a part was written, and which commit last changed its record. */
export type Write = { readonly atMs: number; readonly revision: Revision };

/** What identifies the record of a last file. The whole records of a run could take gigabytes. */
export type LastFile = {
  readonly revision: Revision;
  readonly record: Pick<VersionRecord, 'key' | 'stamp' | 'site' | 'modifiedAtMs'>;
};

export type Checkpoint = Sized & {
  readonly step: number;
  /** Only a judgment finds it `undersized`, because that depends on the rest of its run. */
  readonly state: CheckpointState;
  /** Whether it is undersized, and too small to be the good result of any job. */
  readonly isStub?: boolean;
  readonly lastFile?: LastFile | undefined;
  readonly newestOtherFile?: CheckpointFile | undefined;
  /** The greatest time and the greatest revision among its objects, uploads and parts. */
  readonly newest: Write;
  /** Whether one of its files has the tag `copyset-keep`. Any file counts, because rules can change the last one. */
  readonly isTagged?: boolean;
  /** Whether the writer has announced the rule's last file, so that only an interruption explains its absence. */
  readonly expectsLastFile?: boolean;
  /** Whether an import or an upload may have deleted its last file, or may have yet to copy it. */
  readonly isCopied?: boolean;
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
  readonly lastFiles: readonly LastFile[];
  /** The checkpoints that make it due: `keep` for each rule, with the highest step first. */
  readonly successors: readonly Checkpoint[];
};

/** Says whether a complete checkpoint is durable enough to replace others. */
type IsSafe = (checkpoint: Checkpoint, rule: CheckpointRule) => boolean;

/** A tenant can write a run in which each checkpoint is compared with all others. This also bounds the successors. */
const maxComparisons = 4_000_000;

type Judging = CallOptions & { readonly clock: Pick<Clock, 'monotonicMs'> };
type Effort = Judging & { readonly steps: Steps; comparisons: number };

export function writeOf({ record, revision }: { record: { modifiedAtMs: number }; revision: Revision }): Write {
  return { atMs: record.modifiedAtMs, revision };
}

function isLater(one: Write, other: Write): boolean {
  return one.atMs > other.atMs && one.revision >= other.revision;
}

/** Returns one verdict for each checkpoint, by ascending step. Throws `request.too_large` if that takes too long. */
export async function judgeRun(run: Run, isSafe: IsSafe, { clock, signal }: Judging): Promise<Verdict[]> {
  const effort = { clock, signal, steps: new Steps(clock), comparisons: 0 };
  const byPath = new Map<string, Verdict[]>();
  const add = (verdict: Verdict) => getOrCreate(byPath, verdict.checkpoint.path, () => []).push(verdict);
  for (const series of run) await mapInSteps(await judgeSeries(series, isSafe, effort), add, effort);
  const verdicts = await mapInSteps(byPath.values(), agreement, effort);
  return verdicts.sort((left, right) => byStepAndDate(left.checkpoint, right.checkpoint));
}

async function mapInSteps<T, R>(items: Iterable<T>, map: (item: T) => R, { steps, signal }: Effort): Promise<R[]> {
  const results: R[] = [];
  for (const item of items) {
    if (steps.isPauseDue()) await steps.pause({ signal });
    results.push(map(item));
  }
  return results;
}

function byStep(left: Checkpoint, right: Checkpoint): number {
  return left.step - right.step;
}

function byStepAndDate(left: Checkpoint, right: Checkpoint): number {
  const dateOf = ({ lastFile }: Checkpoint) => lastFile?.record.modifiedAtMs ?? 0;
  return (
    byStep(left, right) || dateOf(left) - dateOf(right) || versionOf(left.path).version - versionOf(right.path).version
  );
}

async function judgeSeries({ rule, checkpoints }: Series, isSafe: IsSafe, effort: Effort): Promise<Verdict[]> {
  const { keep = Number.POSITIVE_INFINITY } = rule;
  assert(keep >= 1, 'a rule keeps at least one checkpoint');
  const ascending = await judgeSizes(checkpoints.toSorted(byStepAndDate), effort);
  if (effort.steps.isPauseDue()) await effort.steps.pause(effort);
  const conflicting = findConflicts(ascending);
  const complete = ascending.filter(({ state }) => state === 'complete').reverse();
  const undisputed = complete.filter((checkpoint) => !conflicting.has(checkpoint));
  const areSafe = await mapInSteps(undisputed, (checkpoint) => isSafe(checkpoint, rule), effort);
  const safe = undisputed.filter((_, at) => areSafe[at]);
  const judge = (checkpoint: Checkpoint): Verdict => {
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
  };
  return await keepingSizes(await mapInSteps(ascending, judge, effort), effort);
}

async function judgeSizes(ascending: readonly Checkpoint[], effort: Effort): Promise<Checkpoint[]> {
  const undersized = await findUndersized(ascending.filter(isFinished), effort);
  return await mapInSteps(
    ascending,
    (each) => (undersized.has(each) ? { ...each, ...undersized.get(each), state: 'undersized' } : each),
    effort,
  );
}

function isFinished({ state }: Checkpoint): boolean {
  return state === 'complete' || state === 'undersized';
}

/**
 * Sizes are judged by earlier checkpoints, so deleting those could make a broken one complete, or a good one
 * undersized. So enough of the highest due checkpoints stay for a job to resume from the same step as before.
 */
async function keepingSizes(verdicts: Verdict[], effort: Effort): Promise<Verdict[]> {
  const finished = verdicts.map(({ checkpoint }) => checkpoint).filter(isFinished);
  const highest = finished.findLast(({ state }) => state === 'complete');
  const due = verdicts.filter(({ isDue }) => isDue).map(({ checkpoint }) => checkpoint);
  let going = new Set(due);
  for (let spared = 1; going.size > 0; spared *= 2) {
    const left = finished.filter((each) => !going.has(each));
    const undersized = await findUndersized(left, effort);
    if (left.findLast((each) => !undersized.has(each)) === highest) break;
    going = new Set(due.slice(0, -spared));
  }
  return verdicts.map((each) =>
    each.isDue && !going.has(each.checkpoint) ? { ...each, isDue: false, keptBecause: 'size', successors: [] } : each,
  );
}

/** One sweep finds the higher checkpoint of each conflicting pair, and one the lower. */
function findConflicts(ascending: readonly Checkpoint[]): Set<Checkpoint> {
  const conflicting = new Set<Checkpoint>();
  // A killed job may leave only an open upload or a stub, and its successor may give the same step another name.
  const stored = ascending.filter(({ lastFile, bytes, isStub }) => !isStub && (lastFile !== undefined || bytes > 0));
  for (const [index, checkpoint] of stored.entries())
    if ([stored[index - 1]?.step, stored[index + 1]?.step].includes(checkpoint.step)) conflicting.add(checkpoint);
  const steps = [...Map.groupBy(ascending, ({ step }) => step).values()];
  let newestBelowMs = 0;
  for (const equals of steps) {
    for (const each of equals) if (newestBelowMs > finishedAtMs(each)) conflicting.add(each);
    for (const each of equals) newestBelowMs = Math.max(newestBelowMs, each.newest.atMs);
  }
  let oldestAboveMs = Number.POSITIVE_INFINITY;
  for (const equals of steps.toReversed()) {
    for (const each of equals) if (each.newest.atMs > oldestAboveMs) conflicting.add(each);
    for (const each of equals) oldestAboveMs = Math.min(oldestAboveMs, finishedAtMs(each));
  }
  return conflicting;
}

/** A job may save lower steps after a stub. A larger undersized checkpoint may be the good result of another job. */
function finishedAtMs({ lastFile, isStub }: Checkpoint): number {
  return lastFile === undefined || isStub ? Number.POSITIVE_INFINITY : lastFile.record.modifiedAtMs;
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

/** Combines what the rules say about one checkpoint. It is complete, or due, only if all say so. */
function agreement(verdicts: readonly Verdict[]): Verdict {
  const last = present(verdicts.at(-1), 'a verdict');
  if (verdicts.length === 1) return last;
  const isDue = verdicts.every((each) => each.isDue);
  const reasons = verdicts.flatMap(({ keptBecause }) => keptBecause ?? []);
  const lastFiles = new Map(verdicts.flatMap((each) => each.lastFiles).map((file) => [file.record.key, file]));
  return {
    checkpoint: (verdicts.find(({ checkpoint }) => checkpoint.state !== 'complete') ?? last).checkpoint,
    isDue,
    keptBecause: reasons.includes('conflict') ? 'conflict' : reasons[0],
    lastFiles: [...lastFiles.values()],
    // Only a deletion needs this list, which is costly to make for all checkpoints at once.
    get successors() {
      const all = isDue ? verdicts.flatMap((each) => each.successors) : [];
      return [...new Map(all.map((each) => [each.lastFile?.record.key, each])).values()].sort(byStep).reverse();
    },
  };
}

/** Returns in how many sites a checkpoint must be durable before it supersedes another one. */
export function requiredSites(rule: CheckpointRule, bucket: BucketRecord): number {
  return rule.sites ?? (isReplicated(bucket) ? 2 : 1);
}
