/**
 * The first steps of a few runs with real processes: one with three sites, a fleet and differences, and one for
 * each kind of cluster.
 *
 * @module-tag alone
 */

import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { type DeploymentPlan, isManaged } from './deployment/plan.ts';
import { launch, whyNoChaos } from './launch.ts';
import { type Plan, planRun, type Step } from './plan.ts';
import { addCounts, describeFailure, idleKinds } from './report.ts';
import type { Counts } from './timeline.ts';

const missing = whyNoChaos();
/** The faults can make every other command fail, so one comes before them. With this seed, it is not interrupted. */
const firstStep: Step = { kind: 'command', name: 'checkpoint ls', seed: 2, number: 0 };
const flippedBits: Step = { kind: 'fault', name: 'flipped bits in a member of managed etcd', seed: 1, number: 0 };

const wanted: ((plan: DeploymentPlan) => unknown)[] = [
  ({ sites, fleet, differences, checkpointBucket }) => sites.length === 3 && fleet && differences && checkpointBucket,
  ({ sites }) => sites.some(isManaged),
  ({ sites, threads }) =>
    threads && sites.some((site) => site.catalog === 'PostgreSQL' && site.hasTls && site.balancer),
];

/** Returns the first plan that has these features and only three nodes. */
function firstPlanWith(hasFeatures: (plan: DeploymentPlan) => unknown): Plan {
  for (let seed = 0; seed < 10_000; seed++) {
    const plan = planRun(seed, 4, 'real');
    if (hasFeatures(plan.deployment) && plan.deployment.sites.flatMap(({ nodes }) => nodes).length === 3) return plan;
  }
  throw new Error(`no seed has ${hasFeatures.toString()}`);
}

test.skipIf(missing !== undefined)(
  `the whole system keeps its promises in three short runs${missing ? `, skipped: ${missing}` : ''}`,
  { timeout: 20 * 60_000 },
  async ({ signal }) => {
    const counts: Counts[] = [];
    for (const planned of wanted.map(firstPlanWith)) {
      const damage = planned.deployment.sites.some(isManaged) ? [flippedBits] : [];
      const plan = { ...planned, steps: [firstStep, ...damage, ...planned.steps] };
      const result = await launch(plan, undefined, signal);
      expect(result.findings, await describeFailure(plan, result)).toEqual([]);
      await rm(result.folder, { recursive: true });
      counts.push(result.counts);
    }
    expect(idleKinds(addCounts(counts))).toEqual([]);
  },
);
