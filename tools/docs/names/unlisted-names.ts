/** Finds the names of a release that have gone without an upgrade step. */
import { type Name, tableRows } from './documented-names.ts';

/**
 * Describes each released name that neither exists now nor is in the changelog. There it must be written as code, in
 * the column `gone` of a table, with its owner in the column `of` and some text in the column `do this`. A mention
 * elsewhere does not count, because steps also name what still exists.
 */
export function unlistedNames(released: readonly Name[], current: readonly Name[], changelog: string): string[] {
  const existing = new Set(current.map(describe));
  const listed = listedIn(changelog);
  const isListed = ({ text, owner }: Name) =>
    // Flags and fields go with their command or operation, and nested fields go with the outer one.
    outerPaths(text).some((path) => listed.has(keyOf(path, owner))) ||
    (owner !== undefined && listed.has(keyOf(owner)) && !current.some((each) => each.text === owner));
  const unlisted = released.filter((name) => !existing.has(describe(name)) && !isListed(name));
  return [...new Set(unlisted.map(describe))];
}

function listedIn(changelog: string): ReadonlySet<string> {
  const codeIn = (cell = '') => cell.split('`').filter((_, index) => index % 2 === 1);
  const keys = tableRows(changelog).flatMap(({ gone, of, 'do this': step }) => {
    if (!step) return [];
    const owners = of ? codeIn(of) : [undefined];
    return codeIn(gone).flatMap((text) => owners.map((owner) => keyOf(text, owner)));
  });
  return new Set(keys);
}

/** Returns `a`, `a.b` and `a.b.c` for `a.b.c`. */
function outerPaths(path: string): string[] {
  return path.split('.').map((_, index, words) => words.slice(0, index + 1).join('.'));
}

function keyOf(text: string, owner?: string): string {
  return owner === undefined ? text : `${text} of ${owner}`;
}

function describe({ kind, text, owner, type }: Name): string {
  return `${kind} ${keyOf(text, owner)}${type === undefined ? '' : ` (${type})`}`;
}
