import { expect, test } from 'vitest';
import { type MeasureName, trendOf } from './trends.ts';

const cases: [string, string, MeasureName, (minute: number) => number][] = [
  ['a leak', 'getting worse', 'memory', (minute) => 400 + 2 * minute],
  ['a leak below peaks', 'getting worse', 'memory', (minute) => (minute % 3 === 0 ? 400 + 2 * minute : 900)],
  ['a leak that begins late', 'getting worse', 'descriptors', (minute) => 100 + 5 * Math.max(0, minute - 100)],
  ['shrinking space', 'getting worse', 'freeEast', (minute) => 30 - minute / 10],
  ['growing space', 'steady', 'freeEast', (minute) => 30 + minute / 10],
  ['growth in the first hour', 'steady', 'catalog', (minute) => 10 * Math.min(minute, 60)],
  ['growth within the tolerance', 'steady', 'memory', (minute) => 400 + minute / 2],
  ['a single step', 'steady', 'memory', (minute) => (minute < 80 ? 400 : 600)],
  ['a late fault', 'steady', 'p99', (minute) => (minute > 110 ? 20_000 : 50)],
  ['a node that stops answering', 'too few samples', 'memory', (minute) => (minute > 102 ? Number.NaN : 400)],
];

test.each(cases)('the verdict on %s is "%s"', (_, verdict, name, valueAt) => {
  const samples = Array.from({ length: 121 }, (_, minute) => ({ minute, [name]: valueAt(minute) }));
  expect(trendOf(samples, name, 120)?.verdict).toBe(verdict);
});
