import { expect, test } from 'vitest';
import { matchesRun, mayMatchBelow, mayOverlap, parsePattern, runOf } from './pattern.ts';

test.each([
  ['*/', 'a/step-9/x', 'a/'],
  ['*/', 'a', undefined],
  ['a/*/', 'a/b/c', 'a/b/'],
  ['a/*/', 'ab/b/c', undefined],
  ['', 'a/b', ''],
])('by the pattern %j, the key %s is in the run %j', (pattern, key, run) => {
  expect(runOf(parsePattern(pattern), key)).toBe(run);
  expect(matchesRun(parsePattern(pattern), run ?? key)).toBe(run !== undefined);
});

test('a folder inside a run is no run of the same pattern', () => {
  expect(matchesRun(parsePattern('*/'), 'a/b/')).toBe(false);
});

test('only some prefixes can lead to a run, and only some patterns can name the same one', () => {
  const pattern = parsePattern('team/*/');
  expect(['', 'te', 'team/a/b/c', 'te/', 'x'].filter((prefix) => mayMatchBelow(pattern, prefix))).toEqual([
    '',
    'te',
    'team/a/b/c',
  ]);
  expect(['*/a/', 'team/', 'other/*/'].filter((other) => mayOverlap(pattern, parsePattern(other)))).toEqual(['*/a/']);
});
