import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { withPlanted } from '../planted/fault.ts';
import { sized } from '../support/size.ts';
import { launch } from './launch.ts';
import { planRun } from './plan.ts';
import { describeFailure } from './report.ts';

const seeds = Array.from({ length: sized({ sample: 1, full: 20 }) }, (_, at) => at + 1);

test.for(seeds)('seed %i replays in a copy of the project', { timeout: 1_800_000 }, async (seed, { signal }) => {
  const plan = planRun(seed, sized({ sample: 3, full: 40 }), 'simulated');
  const first = await launch(plan, undefined, signal);
  expect(first.findings, await describeFailure(plan, first)).toEqual([]);
  // The copy has another path and no compile cache, so its real timing is very different.
  const second = await withPlanted([], (copy) => launch(plan, copy, signal));
  expect(first.digest).toBeDefined();
  expect(second.digest, `Compare ${first.folder} with ${second.folder}; see test/virtual/README.md.`).toBe(
    first.digest,
  );
  for (const { folder } of [first, second]) await rm(folder, { recursive: true });
});
