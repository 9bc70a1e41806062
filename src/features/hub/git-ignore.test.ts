import * as fc from 'fast-check';
import ignore from 'ignore';
import { expect, test } from 'vitest';
import { computeAtOnce } from '../../base/async/computation.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import { ignoredPaths } from './git-ignore.ts';

const ignored = (rules: string, paths: readonly string[]) => [
  ...computeAtOnce(ignoredPaths(rules, paths, new StepBudget())),
];

test('agrees with the library `ignore`', async () => {
  const joined = (names: fc.Arbitrary<string>) =>
    fc.array(names, { minLength: 1, maxLength: 3 }).map((all) => all.join('/'));
  const maybe = (text: string) => fc.constantFrom('', '', text);
  const name = fc.constantFrom('a', 'b', 'ab', '*', '?', 'a*', '*b', '*a*', '**', '[ab]', '[a-c]b', '\\#', 'a.b');
  const rule = fc.tuple(maybe('!'), maybe('/'), joined(name), maybe('/'), maybe(' ')).map((parts) => parts.join(''));
  const path = joined(fc.constantFrom('a', 'b', 'ab', 'ba', 'bb', '#', 'a.b'));
  await fc.assert(
    fc.property(fc.array(rule, { maxLength: 4 }), fc.uniqueArray(path), (rules, paths) => {
      const reference = ignore({ ignorecase: false }).add(rules);
      expect(ignored(rules.join('\r\n'), paths)).toEqual(paths.filter((each) => reference.ignores(each)));
    }),
    { numRuns: 500 },
  );
});

test.each([
  ['# a', '# a', 'a'],
  ['\\!a', '!a', 'a'],
  ['a\\ ', 'a ', 'a'],
  ['[!a]', 'b', 'a'],
  ['[]a]', ']', 'b'],
  ['[[:digit:]x]', '7', 'a'],
  ['?', '😀', 'ab'],
])('understands %s', (rule, matching, other) => {
  expect(ignored(rule, [matching, other])).toEqual(rule.startsWith('#') ? [] : [matching]);
});

test('has enough steps for long rules and a full request, but not for hostile ones', () => {
  const rules = Array.from({ length: 300 }, (_, at) => [`*.x${at}`, `build${at}/`, `tmp${at}*`][at % 3]).join('\n');
  const paths = Array.from({ length: 1000 }, (_, at) => `data/train/part-${at % 20}/shard-${at}-of-01000.parquet`);
  expect(ignored(rules, paths)).toEqual([]);
  expect(() => ignored(`b${'a'.repeat(400)}*\n`.repeat(300), [`${'a'.repeat(900)}`])).toThrow('too complex');
  expect(() => ignored('a\n'.repeat(100_000), [])).toThrow('too many');
});
