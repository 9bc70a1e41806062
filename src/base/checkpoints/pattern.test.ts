import { expect, test } from 'vitest';
import { matchKey, mayMatchBelow, parsePattern } from './pattern.ts';

test.each([
  ['*/step-{step}/', 'a/step-0900/rank/0', { path: 'a/step-0900/', step: 900 }],
  ['{step}/', '7/', { path: '7/', step: 7 }],
  ['epoch={n}-step={step}.ckpt', 'epoch=3-step=40.ckpt', { path: 'epoch=3-step=40.ckpt', step: 40 }],
  ['*/step-{step}/', 'a/step-9', undefined],
  ['*/step-{step}/', 'a/b/step-9/x', undefined],
  ['*/step-{step}/', 'a/step-9-best/x', undefined],
  ['*/step-{step}/', 'a/old-step-9/x', undefined],
  ['*/step-{step}/', 'a/step-9007199254740993/x', undefined],
  ['a/step-{step}/', 'b/step-9/x', undefined],
  ['{step}.pt', '1xpt', undefined],
  ['{step}.pt', '1.pt/x', undefined],
])('%s reads the key %s', (pattern, key, match) => {
  expect(matchKey(parsePattern(pattern), key)).toEqual(match);
});

test.each(['', 'a/', '{step}/a', '{step}-{step}', 'run-*/{step}', '{n}/{step}', '{step}{n}', '{n}0{step}', '/{step}'])(
  '"%s" is no pattern',
  (text) => expect(() => parsePattern(text)).toThrow('is not valid'),
);

test('every prefix of a matching key may have matches below it, unlike its neighbors', () => {
  const pattern = parsePattern('team/*/step-{step}/');
  const key = 'team/a/step-10/rank/0';
  for (let end = 0; end <= key.length; end++) expect(mayMatchBelow(pattern, key.slice(0, end))).toBe(true);
  expect(['teams', 'te/', 'team/a/logs'].filter((prefix) => mayMatchBelow(pattern, prefix))).toEqual([]);
});
