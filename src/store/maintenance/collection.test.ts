import { expect, test } from 'vitest';
import { pauseAfterPass } from './collection.ts';

const minute = 60_000;

test('with the default period, garbage collection takes at most a tenth of the time unless space is needed', () => {
  expect(pauseAfterPass('normal', 1_000, 10 * minute)).toBe(10 * minute);
  expect(pauseAfterPass('normal', 30 * minute, 10 * minute)).toBe(270 * minute);
  expect(pauseAfterPass('urgent', 1_000, 10 * minute)).toBe(1_000);
});

test('a long pass is followed by a pause of six hours, unless the period is longer', () => {
  expect(pauseAfterPass('normal', 1440 * minute, 10 * minute)).toBe(360 * minute);
  expect(pauseAfterPass('normal', 1440 * minute, 600 * minute)).toBe(600 * minute);
});

test('a short period applies even after a pass that has waited for a paused node', () => {
  expect(pauseAfterPass('normal', 5_000, 100)).toBe(100);
});
