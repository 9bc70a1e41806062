/**
 * The first steps of a few seeds of the whole-system test: one with three sites, a fleet and differences, and one for
 * each kind of cluster.
 */
import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { launch, whyNoChaos } from './launch.ts';
import { planRun, type Step } from './plan.ts';
import { addCounts, describeFailure, idleKinds } from './report.ts';
import type { Counts } from './timeline.ts';

const missing = whyNoChaos();
/** The faults can make every other command fail, so one comes before them. With this seed, it is not interrupted. */
const firstStep: Step = { kind: 'command', name: 'checkpoint ls', seed: 2, number: 0 };
const managedSeed = 91;
const flippedBits: Step = { kind: 'fault', name: 'flipped bits in a member of managed etcd', seed: 1, number: 0 };

test.skipIf(missing !== undefined)(
  `the whole system keeps its promises in three short runs${missing ? `, skipped: ${missing}` : ''}`,
  { timeout: 20 * 60_000 },
  async ({ signal }) => {
    const counts: Counts[] = [];
    for (const seed of [21, managedSeed, 4]) {
      const planned = planRun(seed, 4);
      const plan = { ...planned, steps: [firstStep, ...(seed === managedSeed ? [flippedBits] : []), ...planned.steps] };
      const result = await launch(plan, undefined, signal);
      expect(result.findings, await describeFailure(plan, result)).toEqual([]);
      await rm(result.folder, { recursive: true });
      counts.push(result.counts);
    }
    expect(idleKinds(addCounts(counts))).toEqual([]);
  },
);
