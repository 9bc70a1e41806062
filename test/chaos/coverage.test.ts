import { expect, test } from 'vitest';
import { Coverage } from './coverage.ts';
import { type Plan, planRun } from './plan.ts';

const planOf = (seed: number) => planRun(seed, 20, 'simulated');
const subjectsOf = (plans: readonly Plan[]) => new Set(plans.flatMap(({ steps }) => steps.map(({ name }) => name)));

test('a series covers more than consecutive seeds do, and each of its runs follows from its seed alone', () => {
  const coverage = new Coverage();
  const series: Plan[] = [];
  for (const plan of coverage.series(5, planOf).take(10)) {
    coverage.record(plan, {});
    series.push(plan);
  }
  expect(series[0]?.seed).toBe(5);
  expect(series).toEqual(series.map(({ seed }) => planOf(seed)));
  expect(subjectsOf(series).size).toBeGreaterThan(1.1 * subjectsOf(series.map((_, at) => planOf(5 + at))).size);
});
