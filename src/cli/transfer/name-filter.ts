/**
 * The flags --exclude and --include, with the rules of the AWS CLI: everything is copied unless a filter excludes it,
 * and the last filter that matches decides. `*` matches any text, including slashes. `?` matches one character. `[ab]`
 * matches one character in a set, and `[!ab]` matches one character outside it.
 */
import type { OrderedPattern } from '../../base/config/value.ts';

export type NameFilter = {
  includes(name: string): boolean;
  /** True only if no name below this directory can be included, so that the directory need not be read. */
  excludesDirectory(name: string): boolean;
};

export function nameFilter(filters: {
  readonly exclude: readonly OrderedPattern[];
  readonly include: readonly OrderedPattern[];
}): NameFilter {
  const rules = [
    ...filters.exclude.map((each) => ({ ...each, isIncluded: false })),
    ...filters.include.map((each) => ({ ...each, isIncluded: true })),
  ]
    .toSorted((left, right) => right.position - left.position)
    .map(({ pattern, isIncluded }) => ({
      expression: expressionOf(pattern),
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

function expressionOf(pattern: string): RegExp {
  // Harmless pattern: Its input is an argument of the command.
  const parts = pattern.split(/(\*+|\?|\[!?[^\]]+\])/).map((part, at) => {
    if (at % 2 === 0) return RegExp.escape(part);
    if (part === '?') return '.';
    if (part.startsWith('*')) return '.*';
    const isNegated = part.startsWith('[!');
    return `[${isNegated ? '^' : ''}${part.slice(isNegated ? 2 : 1, -1).replaceAll(/[\\^[]/g, '\\$&')}]`;
  });
  // Harmless pattern: Each `*` that the user types adds a degree, but only that user's command waits.
  return new RegExp(`^${parts.join('')}$`, 'su');
}
