/** Applies the rules of a .gitignore file. Clients leave that to the server. */
import { runInNewContext } from 'node:vm';
import ignore from 'ignore';
import { hubError } from './errors.ts';

/** Matching has a time limit, because the rules become regular expressions, and some of those would run for years. */
export function ignoredPaths(rules: string, paths: readonly string[]): Set<string> {
  if (rules === '') return new Set();
  const match = () => {
    const matcher = ignore({ ignorecase: false, allowRelativePaths: true }).add(rules);
    return new Set(paths.filter((path) => matcher.ignores(path)));
  };
  try {
    return runInNewContext('match()', { match }, { timeout: 1000 }) as Set<string>;
  } catch {
    throw hubError('BadRequest', 'The rules in .gitignore are malformed or too complex. Simplify them');
  }
}
