/**
 * Decides which checkpoints of a run may be deleted. This file does no I/O.
 *
 * B *supersedes* A if B is intact and safe, has a later commit and a higher step, no fewer files, and nearly as many
 * bytes. A checkpoint is *due* when `keep` others supersede it, unless it is exempt. The sizes count because a job may
 * swallow the error of a save, and commit it anyway.
 */
import { assert } from '../../base/assert.ts';
import { defaultGraceMs, type KeepReason } from '../../contracts/checkpoints/contract.ts';
import { matchesRun } from '../../contracts/checkpoints/pattern.ts';
import { patternOf } from '../../contracts/checkpoints/rules.ts';
import { appliesTransitions } from '../../store/catalog/lifecycle/transition.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { isReplicated } from '../../store/catalog/replicated.ts';
import { type Checkpoint, isKept } from './run-reader.ts';

/** What all rules that name a run demand together. `keep` is undefined if nothing may be deleted. */
export type Retention = {
  readonly hasRule: boolean;
  readonly keep: number | undefined;
  readonly every: readonly number[];
  readonly sites: number;
  readonly graceMs: number;
  readonly allowsSmaller: boolean;
  readonly cold: boolean;
};

/** A rule that keeps more than this many gets its other successors checked only by the judgment. */
const maxWitnesses = 8;
const minShareOfBytes = 0.99;

type Judged = Pick<
  Checkpoint,
  'step' | 'fileCount' | 'bytes' | 'change' | 'hasMark' | 'taggedKey' | 'isLocked' | 'hasRun'
>;

export type Verdict<C = Checkpoint> = {
  readonly checkpoint: C;
  /** Undefined if the checkpoint is due. */
  readonly keptBecause: KeepReason | undefined;
  /** The newest of the checkpoints that make it due. A transaction can hold expectations about only a few. */
  readonly witnesses: readonly C[];
};

/** The verdicts are in the order of the checkpoints. `successors` has every checkpoint that makes another one due. */
export type Judgment<C = Checkpoint> = { readonly verdicts: Verdict<C>[]; readonly successors: Set<C> };

export function retentionOf(bucket: BucketRecord, folder: string): Retention {
  const segments = folder.split('/');
  const rules = (bucket.checkpointRules ?? []).filter((rule) => matchesRun(patternOf(rule), folder, segments));
  const defaultSites = isReplicated(bucket) ? 2 : 1;
  // A field of a newer release may exempt checkpoints, so a rule with an unknown field deletes nothing.
  const keep = Math.max(...rules.map((rule) => (rule.unknownFields?.length ? Infinity : (rule.keep ?? Infinity))));
  return {
    hasRule: rules.length > 0,
    keep: Number.isFinite(keep) ? keep : undefined,
    every: rules.flatMap(({ every }) => every ?? []),
    sites: rules.length === 0 ? defaultSites : Math.max(...rules.map(({ sites = defaultSites }) => sites)),
    graceMs: Math.max(0, ...rules.map(({ graceMs = defaultGraceMs }) => graceMs)),
    allowsSmaller: rules.some(({ allowsSmaller }) => allowsSmaller === true),
    cold: appliesTransitions(bucket) && rules.some(({ cold }) => cold === true),
  };
}

type Judging<C> = Pick<Retention, 'keep' | 'every'> & {
  /** Says whether an intact checkpoint is durable enough to replace others. */
  readonly isSafe: (checkpoint: C) => boolean;
  /** Is awaited before each checkpoint is judged, because a large run takes long. */
  readonly step: () => Promise<void> | undefined;
};

/** The checkpoints begin with the newest commit. */
export async function judgeRun<C extends Judged>(checkpoints: readonly C[], judging: Judging<C>): Promise<Judgment<C>> {
  const { keep = Infinity, isSafe } = judging;
  assert(keep >= 1, 'a rule keeps at least one checkpoint');
  const judgment: Judgment<C> = { verdicts: [], successors: new Set() };
  const intact: C[] = [];
  const safe: C[] = [];
  for (const checkpoint of checkpoints) {
    await judging.step();
    const exemption = exemptionOf(checkpoint, judging);
    const successors = exemption === undefined ? firstOf(safe, keep, (each) => supersedes(each, checkpoint)) : [];
    if (successors.length === keep) {
      for (const each of successors) judgment.successors.add(each);
      judgment.verdicts.push({ checkpoint, keptBecause: undefined, witnesses: successors.slice(0, maxWitnesses) });
    } else
      judgment.verdicts.push({ checkpoint, keptBecause: exemption ?? lackOf(checkpoint, intact, keep), witnesses: [] });
    if (checkpoint.change !== undefined) continue;
    intact.push(checkpoint);
    if (isSafe(checkpoint)) safe.push(checkpoint);
  }
  return judgment;
}

function supersedes(later: Judged, earlier: Judged): boolean {
  return later.step > earlier.step && !isSmaller(later, earlier);
}

type Size = Pick<Judged, 'fileCount' | 'bytes'>;

export function isSmaller(later: Size, earlier: Size): boolean {
  return later.fileCount < earlier.fileCount || later.bytes < minShareOfBytes * earlier.bytes;
}

/** Returns how many bytes a commit needs after this checkpoint. */
export function minBytesAfter({ bytes }: Size, { allowsSmaller }: Retention): number {
  return allowsSmaller ? 0 : Math.ceil(minShareOfBytes * bytes);
}

function exemptionOf(checkpoint: Judged, { keep, every }: Pick<Retention, 'keep' | 'every'>): KeepReason | undefined {
  if (keep === undefined) return 'no-keep';
  if (every.some((interval) => checkpoint.step % interval === 0)) return 'every';
  if (isKept(checkpoint)) return 'tag';
  if (checkpoint.isLocked) return 'locked';
  return checkpoint.hasRun ? 'has-run' : undefined;
}

/** Says what the later intact checkpoints lack to make this one due. */
function lackOf(checkpoint: Judged, later: readonly Judged[], keep: number): KeepReason {
  if (firstOf(later, keep, ({ step }) => step > checkpoint.step).length < keep) return 'newest';
  return firstOf(later, keep, (each) => supersedes(each, checkpoint)).length < keep ? 'larger' : 'not-durable';
}

function firstOf<C>(candidates: readonly C[], count: number, isWanted: (candidate: C) => boolean): C[] {
  const found: C[] = [];
  for (const candidate of candidates) if (isWanted(candidate) && found.push(candidate) === count) break;
  return found;
}
