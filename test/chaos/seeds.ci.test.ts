/** The first steps of a few seeds of the whole-system test: one with three sites, and one for each kind of cluster. */
import { expect, test } from 'vitest';
import { launch, whyNoChaos } from './launch.ts';
import { planRun } from './plan.ts';
import { describeFailure, idleKinds } from './report.ts';

const missing = whyNoChaos();

test.skipIf(missing !== undefined).for([21, 19, 4])(
  `the whole system keeps its promises with seed %i${missing ? `, skipped: ${missing}` : ''}`,
  { timeout: 20 * 60_000 },
  async (seed) => {
    const plan = planRun(seed, 4);
    const result = await launch(plan);
    expect(result.findings, await describeFailure(plan, result)).toEqual([]);
    expect(idleKinds(result.counts)).toEqual([]);
  },
);
