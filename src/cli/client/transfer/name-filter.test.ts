import { mkdirSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, test } from 'vitest';
import { type FilterUse, nameFilter } from './name-filter.ts';

/** Filters as on a command line: `-` excludes, `+` includes. */
function filterOf(flags: readonly string[], use?: FilterUse) {
  const all = flags.map((flag, at) => ({ position: at + 1, pattern: flag.slice(1), kind: flag[0] }));
  const of = (wanted: string) => all.filter(({ kind }) => kind === wanted);
  return nameFilter({ exclude: of('-'), include: of('+') }, use);
}

const names = ['a.txt', 'b.jpg', 'dir/a.txt', 'dir/c.tmp'];

test.each([
  [[], names],
  [['-*.tmp'], ['a.txt', 'b.jpg', 'dir/a.txt']],
  [
    ['-*', '+*.txt'],
    ['a.txt', 'dir/a.txt'],
  ],
  [['+*.txt', '-*'], []],
  [['-dir/*'], ['a.txt', 'b.jpg']],
  [
    ['-dir/*', '+dir/?.txt'],
    ['a.txt', 'b.jpg', 'dir/a.txt'],
  ],
  [
    ['-[ab]*', '+[!b]*'],
    ['a.txt', 'dir/a.txt', 'dir/c.tmp'],
  ],
  [['-a+txt', '-a'], names],
])('%j copies %j', (flags, expected) => {
  expect(names.filter((name) => filterOf(flags).includes(name))).toEqual(expected);
});

test.each([
  [['-dir/*'], true],
  [['+*.txt', '-d*'], true],
  [['-dir/*', '+*.txt'], false],
  [['-dir'], true],
  [['-*.tmp'], false],
  [['-*ir'], true],
])('%j excludes everything in dir: %s', (flags, expected) => {
  expect(filterOf(flags).excludesDirectory('dir')).toBe(expected);
});

const ends: FilterUse['ends'] = [
  { kind: 'local', path: './data/' },
  { kind: 'remote', bucket: 'bucket', key: 'tree' },
];

test.each([`${process.cwd()}/data/dir/*`, `${process.cwd()}/data//dir`, 's3://bucket/tree/dir/*', 'dir'])(
  '%s leaves out the folder',
  (pattern) => {
    const filter = filterOf([`-${pattern}`], { ends, deletes: true });
    expect(names.filter((name) => filter.includes(name))).toEqual(['a.txt', 'b.jpg']);
  },
);

test.each(['', './dir/*', '../dir/*', '~/dir/*', '/dir/*', 's3://bucket/dir/*', 'dir/', 's3://bucket/tree/'])(
  'the pattern "%s" is refused',
  (pattern) => {
    for (const kind of '+-') expect(() => filterOf([kind + pattern], { ends, deletes: false })).toThrow(/matches no/);
  },
);

test.each(['data/dir/*', 'tree/dir/*', 'bucket/tree/dir/*'])('a command that deletes refuses %s', (pattern) => {
  expect(() => filterOf([`-${pattern}`], { ends, deletes: true })).toThrow('write dir/*');
  expect(filterOf([`-${pattern}`], { ends, deletes: false }).includes(pattern)).toBe(false);
});

test.each([
  ['*/keep', ['keep/x', 'keeper/x', 'x,y']],
  ['**/keep/**', ['keeper/x', 'x,y']],
  ['a/**/keep', ['keep/x', 'keeper/x', 'x,y']],
  ['*eep', ['keeper/x', 'x,y']],
  ['kee?', ['a/keep/x', 'keeper/x', 'x,y']],
  ['x[,]y', ['keep/x', 'a/keep/x', 'keeper/x']],
])('--exclude %s leaves %j', (pattern, expected) => {
  const filter = filterOf([`-${pattern}`], { ends, deletes: true });
  expect(['keep/x', 'a/keep/x', 'keeper/x', 'x,y'].filter((name) => filter.includes(name))).toEqual(expected);
});

test('--exclude */ leaves out only the markers of folders', () => {
  expect(['a/', 'a/b', 'a//b'].filter((name) => filterOf(['-*/']).includes(name))).toEqual(['a/b', 'a//b']);
});

test.each(['{keep,tmp}/*', 'keep/*,tmp/*', 'keep, tmp', 'keep//*', 'a/./keep/*'])('%s deletes nothing', (pattern) => {
  expect(() => filterOf([`-${pattern}`], { ends, deletes: true })).toThrow(`the pattern "${pattern}"`);
});

test('a pattern may begin with the name of the directory only if that has such a subdirectory', () => {
  const use = (path: string): FilterUse => ({ ends: [{ kind: 'local', path }], deletes: true });
  const here = import.meta.dirname;
  for (const start of ['transfer', 'cli/client/transfer'])
    expect(() => filterOf([`-${start}/keep/*`], use(here))).toThrow('write keep/*');
  using outer = mkdtempDisposableSync(join(tmpdir(), 'copyset-filter-'));
  mkdirSync(join(outer.path, basename(outer.path)));
  expect(filterOf([`-${basename(outer.path)}/keep/*`], use(outer.path)).includes('keep/x')).toBe(true);
});
