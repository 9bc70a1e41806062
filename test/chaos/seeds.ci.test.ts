/** The first steps of a few seeds of the whole-system test: one with three sites, and one for each kind of cluster. */
import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { launch, whyNoChaos } from './launch.ts';
import { planRun } from './plan.ts';
import { addCounts, describeFailure, idleKinds } from './report.ts';
import type { Counts } from './timeline.ts';

const missing = whyNoChaos();

test.skipIf(missing !== undefined)(
  `the whole system keeps its promises in three short runs${missing ? `, skipped: ${missing}` : ''}`,
  { timeout: 20 * 60_000 },
  async ({ signal }) => {
    const counts: Counts[] = [];
    for (const seed of [21, 19, 4]) {
      const plan = planRun(seed, 4);
      const result = await launch(plan, undefined, signal);
      expect(result.findings, await describeFailure(plan, result)).toEqual([]);
      await rm(result.folder, { recursive: true });
      counts.push(result.counts);
    }
    expect(idleKinds(addCounts(counts))).toEqual([]);
  },
);
