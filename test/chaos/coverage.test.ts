import { expect, test } from 'vitest';
import { Coverage } from './coverage.ts';
import { type Plan, planRun } from './plan.ts';

const planOf = (seed: number) => planRun(seed, 20, 'simulated');
const subjectsOf = (plans: readonly Plan[]) => new Set(plans.flatMap(({ steps }) => steps.map(({ name }) => name)));

test('a series covers more than consecutive seeds do, and each of its runs follows from its seed alone', () => {
  // The gain is about a tenth. It varies too much for one series, whose plans change with every new fault.
  let [steered, consecutive] = [0, 0];
  for (const first of [5, 1000, 2000]) {
    const coverage = new Coverage();
    const series: Plan[] = [];
    for (const plan of coverage.series(first, planOf).take(10)) {
      coverage.record(plan, {});
      series.push(plan);
    }
    expect(series[0]?.seed).toBe(first);
    expect(series).toEqual(series.map(({ seed }) => planOf(seed)));
    steered += subjectsOf(series).size;
    consecutive += subjectsOf(series.map((_, at) => planOf(first + at))).size;
  }
  expect(steered).toBeGreaterThan(1.05 * consecutive);
});
