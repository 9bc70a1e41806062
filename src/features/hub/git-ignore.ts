/**
 * Applies the rules of a .gitignore file (git-scm.com/docs/gitignore). Clients leave that to the server. The libraries
 * turn the rules into regular expressions, whose work cannot be counted, and some of which would run for years.
 */

import { type Computation, mapping } from '../../base/async/computation.ts';
import { throwIfBug } from '../../base/errors.ts';
import { KiB } from '../../base/units.ts';
import type { StepBudget } from '../../contracts/policy/step-budget.ts';
import { hubError } from './errors.ts';

const maxRulesLength = 128 * KiB;

/** Stands for any number of characters of a name, or for any number of names of a path. */
const any = Symbol('any');
type Pattern<Item> = readonly (Item | typeof any)[];

/** The characters that one position of a name accepts. Each range consists of its first and its last character. */
type Characters = { readonly isNegated: boolean; readonly ranges: readonly (readonly [string, string])[] };
type Rule = {
  readonly isNegated: boolean;
  readonly isForFolders: boolean;
  readonly names: Pattern<Pattern<Characters>>;
};

/** Less than a policy gets for each object, because all paths are tested without a pause. */
const stepsPerPath = 10_000;

/** Returns the paths that Git would ignore. Throws status 400 if there are too many rules, or if they take too long. */
export function* ignoredPaths(text: string, paths: readonly string[], steps: StepBudget): Computation<Set<string>> {
  if (text.length > maxRulesLength) throw tooComplex();
  const rules = (yield* mapping(text.replace(/^\uFEFF/, '').split(/\r?\n/), parseRule)).flat();
  if (rules.length === 0) return new Set();
  const matchesName = (pattern: Pattern<Characters>, name: readonly string[]) => matches(pattern, name, accepts, steps);
  const accepts = ({ isNegated, ranges }: Characters, character: string) => {
    steps.spend(ranges.length);
    return ranges.some(([first, last]) => first <= character && character <= last) !== isNegated;
  };
  const isExcluded = (names: readonly (readonly string[])[], isFolder: boolean) => {
    steps.spend(rules.length + names.length);
    const applies = (rule: Rule) => (isFolder || !rule.isForFolders) && matches(rule.names, names, matchesName, steps);
    return rules.findLast(applies)?.isNegated === false;
  };
  const top: Folder = { isExcluded: false, below: new Map() };
  const isIgnored = (path: string) => {
    steps.beginDecision(stepsPerPath);
    const names = path.split('/').map((name) => Array.from(name));
    let folder = top;
    // No rule can include a file again if one of its folders is excluded.
    for (let depth = 1; depth < names.length && !folder.isExcluded; depth++) {
      const decide = () => ({ isExcluded: isExcluded(names.slice(0, depth), true), below: new Map() });
      folder = folder.below.getOrInsertComputed(names[depth - 1]?.join('') ?? '', decide);
    }
    return folder.isExcluded || isExcluded(names, false);
  };
  try {
    const ignored = new Set<string>();
    for (const path of paths) {
      if (isIgnored(path)) ignored.add(path);
      yield;
    }
    return ignored;
  } catch (error) {
    throwIfBug(error);
    throw tooComplex();
  }
}

type Folder = { readonly isExcluded: boolean; readonly below: Map<string, Folder> };

function tooComplex() {
  return hubError('BadRequest', 'The rules in .gitignore are too many or too complex. Simplify them');
}

/**
 * Backtracks only to the last wildcard. It begins at the end, where most rules, such as `*.log`, fail at their first
 * step.
 */
function matches<Item, Given>(
  pattern: Pattern<Item>,
  given: readonly Given[],
  accepts: (item: Item, given: Given) => boolean,
  steps: StepBudget,
): boolean {
  let [patternAt, at, anyAt, resumeAt] = [pattern.length - 1, given.length - 1, -1, 0];
  for (;;) {
    steps.spend(1);
    const item = patternAt < 0 ? undefined : pattern[patternAt];
    if (item === any) {
      if (patternAt === 0) return true;
      anyAt = patternAt--;
      resumeAt = at;
    } else if (at < 0) return item === undefined;
    else if (item !== undefined && accepts(item, given[at] as Given)) {
      patternAt = patternAt - 1;
      at = at - 1;
    } else if (anyAt >= 0) {
      patternAt = anyAt - 1;
      at = --resumeAt;
    } else return false;
  }
}

function parseRule(line: string): Rule[] {
  let end = line.length;
  while (line[end - 1] === ' ' && line[end - 2] !== '\\') end -= 1;
  if (end === 0 || line.startsWith('#')) return [];
  const isNegated = line.startsWith('!');
  const texts = line.slice(isNegated ? 1 : 0, end).split('/');
  const isForFolders = texts.at(-1) === '';
  if (isForFolders) texts.pop();
  // A rule without a slash applies in every folder.
  if (texts.length === 1) texts.unshift('**');
  else if (texts[0] === '') texts.shift();
  // A final `**` stands for at least one name.
  if (texts.at(-1) === '**') texts.push('*');
  return [{ isNegated, isForFolders, names: texts.map((text) => (text === '**' ? any : parseName(text))) }];
}

/** A token is a set of characters in brackets, an escaped character, or any other character. */
const tokens = /\[[!^]?\]?(?:\[:\w+:\]|\\.|[^\]])*\]?|\\?./gsu;
const nothing: Characters = { isNegated: false, ranges: [] };

function parseName(text: string): Pattern<Characters> {
  return (text.match(tokens) ?? []).map((token) => {
    if (token === '*') return any;
    if (token === '?') return { isNegated: true, ranges: [] };
    if (token.startsWith('[')) return parseBrackets(token);
    const character = token.replace(/^\\/, '');
    return { isNegated: false, ranges: [[character, character]] };
  });
}

const namedRanges: Readonly<Record<string, string>> = {
  '[:alnum:]': '0-9A-Za-z',
  '[:alpha:]': 'A-Za-z',
  '[:blank:]': ' ',
  '[:digit:]': '0-9',
  '[:graph:]': '!-~',
  '[:lower:]': 'a-z',
  '[:print:]': ' -~',
  '[:punct:]': '!-/:-@[-`{-~',
  '[:space:]': ' ',
  '[:upper:]': 'A-Z',
  '[:xdigit:]': '0-9A-Fa-f',
};

/** As in Git, a bracket that is not closed matches nothing. */
function parseBrackets(token: string): Characters {
  const [, negation, inside] = /^\[([!^]?)(.+)\]$/su.exec(token) ?? [];
  if (inside === undefined) return nothing;
  const items = inside.replace(/\[:\w+:\]/g, (name) => namedRanges[name] ?? '').matchAll(/\\?(.)(?:-\\?(.))?/gsu);
  return { isNegated: negation !== '', ranges: Array.from(items, ([, first = '', last = first]) => [first, last]) };
}
