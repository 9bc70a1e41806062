/**
 * Says which files of a copy are last files. A team may copy its runs first and add a rule afterwards, so well-known
 * names count where no rule matches. A wrong guess delays a file, or holds it back after a failure in its folder.
 */
import type { CheckpointLayout } from './contract.ts';
import { matchKey, type PatternMatch, parsePattern } from './pattern.ts';

export type FileRole = {
  /** The checkpoints to which the file belongs. */
  readonly checkpoints: readonly PatternMatch[];
  /** Set for a last file. `of` is what it completes. Among several, the one with the highest rank is written last. */
  readonly last?: { readonly of: string; readonly rank: number } | undefined;
};

export const lastNames = ['.metadata', 'meta.pt', 'commit_success.txt', '_SUCCESS'];
const weights = /\.(ckpt|pt|pth|safetensors|bin)$/;
/** Only this many folders above a file can be guessed to be its checkpoint, because a key may have 500. */
export const maxGuessedFolders = 16;

export function fileRoles(layouts: readonly CheckpointLayout[]): (key: string) => FileRole {
  const rules = layouts.map(({ pattern, lastFile = '' }) => ({ pattern: parsePattern(pattern), lastFile }));
  return (key) => {
    const segments = key.split('/');
    const checkpoints: PatternMatch[] = [];
    let of: string | undefined;
    for (const { pattern, lastFile } of rules) {
      const match = matchKey(pattern, key, segments);
      if (match === undefined) continue;
      checkpoints.push(match);
      if (key === match.path + lastFile && match.path.length < (of?.length ?? Infinity)) of = match.path;
    }
    if (checkpoints.length === 0) return guessRole(key, segments);
    return { checkpoints, last: of === undefined ? undefined : { of, rank: rankOf(segments) } };
  };
}

/** Returns the folder that contains a file or another folder. For a checkpoint, that is its run. */
export function parentFolder(path: string): string {
  return path.slice(0, path.lastIndexOf('/', path.length - 2) + 1);
}

function guessRole(key: string, segments: readonly string[]): FileRole {
  const [name = '', parent = '', grandparent = ''] = segments.toReversed();
  const folders = segments.slice(0, -1);
  const pathOf = (depth: number) => key.slice(0, key.length - segments.slice(depth).join('/').length);
  const checkpoints = folders.flatMap((folder, at) => {
    if (at < folders.length - maxGuessedFolders) return [];
    const step = namedStep(folder);
    return step === undefined ? [] : { path: pathOf(at + 1), step };
  });
  const isInStep = namedStep(parent) !== undefined;
  if (lastNames.includes(name)) {
    // A name such as `day=3` is a partition of a table, whereas `model` is a part of a checkpoint.
    const isNested = !isInStep && !parent.includes('=') && namedStep(grandparent) !== undefined;
    return { checkpoints, last: { of: pathOf(folders.length - (isNested ? 1 : 0)), rank: rankOf(segments) } };
  }
  const step = weights.test(name) && !isInStep ? namedStep(name) : undefined;
  if (step === undefined) return { checkpoints };
  return { checkpoints: [...checkpoints, { path: key, step }], last: { of: key, rank: 0 } };
}

/** A bare number is not a step, because years, builds and the samples of data sets are named like that. */
function namedStep(name: string): number | undefined {
  const match =
    /(?<!time)step[-_=]?(\d+)/i.exec(name) ?? /(?:checkpoint|ckpt|(?<![a-z])iter|epoch)[-_=]?(\d+)/i.exec(name);
  return match === null ? undefined : Number(match[1]);
}

/** Deeper files come first. */
function rankOf(segments: readonly string[]): number {
  return lastNames.indexOf(segments.at(-1) ?? '') - segments.length * (lastNames.length + 1);
}
