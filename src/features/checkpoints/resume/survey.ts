/** Searches a run for saved state that its rules do not recognize. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { Steps } from '../../../base/async/steps.ts';
import type { CheckpointRule } from '../../../base/checkpoints/contract.ts';
import { isFolderMarker } from '../../../base/checkpoints/folder-marker.ts';
import { matchKey } from '../../../base/checkpoints/pattern.ts';
import type { Clock } from '../../../base/clock.ts';
import { getOrCreate } from '../../../base/memoize.ts';
import { patternOf } from '../../../store/catalog/checkpoints.ts';
import { listKeys } from '../../../store/catalog/listing.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import type { ListedVersion } from '../../../store/catalog/records/version.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import type { Checkpoint } from '../judge.ts';
import { baseNameOf, type Guess, guessState, isKnownLastFile, isTemporary, isWeights } from './names.ts';

/** A file outside all checkpoints that looks like saved state. Its name is relative to the run. */
export type Stray = Guess & { readonly name: string; readonly atMs: number };

/** The strays whose names differ only in their numbers. */
export type Family = { highest: Stray; newest: Stray; oldestMs: number };

/** What an incomplete checkpoint contains. The names are relative to its folder. */
type Contents = {
  /** The last files of the rules that match it. */
  readonly expected: readonly string[];

  file?: string;
  lastFile?: string;
  weights?: string;
  hasTemporary?: boolean;
  hasTrainerState?: boolean;
};

export type Survey = {
  readonly families: Map<string, Family>;
  readonly contents: Map<Checkpoint, Contents>;
  /** The last files of the parts of finished checkpoints, such as `ema/.metadata`. */
  readonly innerLastFiles: Set<string>;
  /** The search has left out some files after this key. */
  gapAfter?: string;
};

export type SurveyedRun = {
  readonly folder: string;
  readonly rules: readonly CheckpointRule[];
  /** The checkpoints, by ascending step. */
  readonly checkpoints: readonly Checkpoint[];
};

/** After half of these pages, the search skips the rest of each subfolder that fills a page. */
const maxPages = 400;
const maxFamilies = 1000;
const lastCharacter = '\u{10ffff}';

type Options = CallOptions & { readonly clock: Clock; readonly keysPerPage?: number };

export async function surveyRun(kv: Kv, bucket: BucketRecord, run: SurveyedRun, options: Options): Promise<Survey> {
  const { clock, signal, keysPerPage: limit = 1000 } = options;
  const survey: Survey = { families: new Map(), contents: new Map(), innerLastFiles: new Set() };
  const steps = new Steps(clock);
  const byPath = new Map(run.checkpoints.map((checkpoint) => [checkpoint.path, checkpoint]));
  const childOf = (key: string) => key.slice(0, key.indexOf('/', run.folder.length) + 1 || undefined);
  const add = collector(survey, run);
  let after = '';
  for (let pages = 0; pages < maxPages; ) {
    const { versions, next } = await listKeys(
      kv,
      bucket,
      { prefix: run.folder, delimiter: '', after, limit },
      { signal },
    );
    for (const file of versions) {
      if (steps.isPauseDue()) await steps.pause({ signal });
      add(file, byPath.get(childOf(file.key)));
    }
    if (next === undefined) return survey;
    const child = childOf(next);
    const canSkip = child.endsWith('/') && !next.startsWith(child + lastCharacter);
    const isFinished = canSkip && byPath.get(child)?.lastFile !== undefined;
    const isTooLarge = canSkip && !isFinished && 2 * pages >= maxPages && after.startsWith(child);
    if (isTooLarge) survey.gapAfter ??= next;
    // The files of checkpoints have been read once already, so they do not use up the search.
    pages += isFinished ? versions.filter(({ key }) => !byPath.has(childOf(key))).length / limit : 1;
    after = isFinished || isTooLarge ? child + lastCharacter : next;
  }
  return { gapAfter: after, ...survey };
}

function collector({ families, contents, innerLastFiles }: Survey, { folder, rules }: SurveyedRun) {
  const lastFiles = new Set(rules.flatMap(({ lastFile }) => (lastFile === undefined ? [] : baseNameOf(lastFile))));
  const prefixes = rules.map((rule) => patternOf(rule).namePrefix);
  return ({ key, bytes, modifiedAtMs: atMs }: ListedVersion, checkpoint: Checkpoint | undefined): void => {
    if (isFolderMarker({ key, bytes })) return;
    const name = key.slice((checkpoint?.path ?? folder).length);
    const isLastFile = isKnownLastFile(name) || lastFiles.has(baseNameOf(name));
    if (checkpoint?.lastFile !== undefined) {
      if (isLastFile && innerLastFiles.size < maxFamilies) innerLastFiles.add(name);
      return;
    }
    if (checkpoint !== undefined) {
      const found = getOrCreate(
        contents,
        checkpoint,
        (): Contents => ({ expected: rulesFor(rules, key).flatMap(({ lastFile }) => lastFile ?? []) }),
      );
      // A save may have ended since the run was judged.
      if (name === '' || found.expected.includes(name)) return;
      found.file = name;
      if (checkpoint.expectsLastFile) return;
      if (name === 'trainer_state.json') found.hasTrainerState = true;
      else if (isTemporary(name)) found.hasTemporary = true;
      else if (isLastFile) found.lastFile = name;
      // These shards show that `.metadata` is the right last file.
      else if (isWeights(name) && !(name.endsWith('.distcp') && lastFiles.has('.metadata'))) found.weights = name;
      return;
    }
    const guess = bytes > 0 || isLastFile ? guessState(name, isLastFile, prefixes) : undefined;
    // A checkpoint may also have appeared since the run was judged.
    if (guess === undefined || rulesFor(rules, key).length > 0) return;
    const stray = { ...guess, name, atMs };
    const shape = families.size < maxFamilies ? name.replaceAll(/\d+/g, '0') : '';
    const family = getOrCreate(families, shape, () => ({ highest: stray, newest: stray, oldestMs: atMs }));
    if ((stray.number?.step ?? -1) > (family.highest.number?.step ?? -1)) family.highest = stray;
    if (atMs > family.newest.atMs) family.newest = stray;
    family.oldestMs = Math.min(family.oldestMs, atMs);
  };
}

function rulesFor(rules: readonly CheckpointRule[], key: string): CheckpointRule[] {
  const segments = key.split('/');
  return rules.filter((rule) => matchKey(patternOf(rule), key, segments) !== undefined);
}
