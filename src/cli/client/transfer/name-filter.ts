/**
 * The flags --exclude and --include, with the rules of the AWS CLI: everything is copied unless a filter excludes it,
 * and the last filter that matches decides. `*` matches any text, including slashes. `?` matches one character. `[ab]`
 * matches one character in a set, and `[!ab]` matches one character outside it.
 *
 * A pattern that misses lets `sync --delete` delete what it was meant to spare. So the patterns that people bring from
 * other tools either work or are refused.
 */
import { existsSync } from 'node:fs';
import { join, posix, resolve } from 'node:path';
import type { OrderedPattern } from '../../../base/config/value.ts';
import { CopysetError } from '../../../base/errors.ts';
import { type Location, prefixBelow, printS3Location } from '../../common/s3-location.ts';

export type NameFilter = {
  includes(name: string): boolean;
  /** True only if no name below this directory can be included, so that the directory need not be read. */
  excludesDirectory(name: string): boolean;
};

type Filters = { readonly exclude: readonly OrderedPattern[]; readonly include: readonly OrderedPattern[] };

/** `ends` are the source and the target. With their full path or URL, a pattern applies to the names of both. */
export type FilterUse = { readonly ends: readonly Location[]; readonly deletes: boolean };

/** Throws `request.invalid` for a pattern that would miss the files that it seems to name. */
export function nameFilter(filters: Filters, use: FilterUse = { ends: [], deletes: false }): NameFilter {
  const relative = (each: OrderedPattern) => ({ ...each, pattern: relativePattern(each.pattern, use) });
  const withFolder = (each: OrderedPattern) =>
    each.pattern.endsWith('/') ? each : [each, { ...each, pattern: `${each.pattern}/*` }];
  const rules = [
    ...filters.exclude
      .map(relative)
      .flatMap(withFolder)
      .map((each) => ({ ...each, isIncluded: false })),
    ...filters.include.map(relative).map((each) => ({ ...each, isIncluded: true })),
  ]
    .toSorted((left, right) => right.position - left.position)
    .map(({ pattern, isIncluded }) => ({
      expression: expressionOf(pattern, isIncluded),
      isIncluded,
      isOpen: pattern.endsWith('*'),
    }));
  return {
    includes: (name) => rules.find(({ expression }) => expression.test(name))?.isIncluded ?? true,
    excludesDirectory: (name) =>
      rules.find(({ expression, isIncluded, isOpen }) => isIncluded || (isOpen && expression.test(`${name}/`)))
        ?.isIncluded === false,
  };
}

function relativePattern(typed: string, { ends, deletes }: FilterUse): string {
  const refuse = (problem: string) => new CopysetError('request.invalid', `the pattern "${typed}" ${problem}`);
  const full = typed.startsWith('/') ? posix.normalize(typed) : typed;
  const root = ends.map(fullRoot).find((each) => full.startsWith(each));
  const pattern = root === undefined ? typed : full.slice(root.length);
  const below = ends.length === 0 ? 'the source' : ends.map(fullRoot).join(' or ');
  if (pattern === '' || /^(?:\.{0,2}|~|\w+:\/)\//.test(pattern))
    throw refuse(`matches no name below ${below}; write the path from there on, as in keep/*`);
  // `*/` selects the objects that mark folders.
  if (pattern.endsWith('/') && pattern !== '*/')
    throw refuse(`matches no file; write ${pattern}* for that folder, and */${pattern}* for such folders further down`);
  if (/\/\.{0,2}\//.test(pattern))
    throw refuse('matches no file; write the path without //, /./ and /../, or [/] for such a slash in a key');
  if ((deletes ? /,/ : /\{[^{}]*,|\*,/).test(pattern.replaceAll(/\[[^[\]]+\]/g, '')))
    throw refuse('looks like a list; repeat the flag for each pattern, or write [,] for a comma in a name');
  for (const end of deletes && root === undefined ? ends : []) {
    const repeated = shortRoots(end, end === ends[0]).find((each) => each !== '' && pattern.startsWith(each));
    if (repeated === undefined) continue;
    const choices = `${pattern.slice(repeated.length)}, or ${fullRoot(end)}${pattern} if you mean that`;
    throw refuse(`repeats ${repeated}, although it applies to the names below it; write ${choices}`);
  }
  return pattern;
}

function fullRoot(end: Location): string {
  return prefixBelow(end.kind === 'local' ? resolve(end.path) : printS3Location(end));
}

function shortRoots(end: Location, isSource: boolean): readonly string[] {
  if (end.kind === 'remote') return [end.key, `${end.bucket}/${end.key}`].map(prefixBelow);
  // A target never gets the excluded folder, so its absence there says nothing about the pattern.
  const parts = isSource && existsSync(end.path) ? resolve(end.path).split('/') : [];
  // A project often has a subdirectory with its own name, and a pattern then means that one.
  const endings = parts.map((_, at) => parts.slice(at).join('/')).filter((each) => !existsSync(join(end.path, each)));
  return [posix.normalize(end.path), ...endings].map(prefixBelow);
}

function expressionOf(pattern: string, isIncluded: boolean): RegExp {
  // Harmless pattern: Its input is an argument of the command.
  const parts = pattern.split(/((?<=^|\/)\*\*\/|\*+|\?|\[!?[^\]]+\])/).map((part, at) => {
    if (at % 2 === 0) return RegExp.escape(part);
    if (part === '?') return '.';
    // In a .gitignore this also matches no folder at all. The wider meaning is safe only for what is left out.
    if (part === '**/') return isIncluded ? '.*/' : '(?:.*/)?';
    if (part.startsWith('*')) return '.*';
    const isNegated = part.startsWith('[!');
    return `[${isNegated ? '^' : ''}${part.slice(isNegated ? 2 : 1, -1).replaceAll(/[\\^[]/g, '\\$&')}]`;
  });
  // Harmless pattern: Each `*` that the user types adds a degree, but only that user's command waits.
  return new RegExp(`^${parts.join('')}$`, 'su');
}
