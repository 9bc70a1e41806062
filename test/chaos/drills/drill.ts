/**
 * A drill is a plan whose steps do not overlap. Each begins on a healthy deployment and must take effect, and the
 * advice of `status` must work at the first attempt.
 */
import { hash } from 'node:crypto';
import { seededRandom } from '../../../src/base/random.ts';
import type { DeploymentPlan } from '../deployment/plan.ts';
import type { Plan, Step } from '../plan.ts';

export type Drill = Plan & { readonly drill: string };

type Outline = {
  readonly name: string;
  readonly deployment: DeploymentPlan;
  readonly steps: readonly Omit<Step, 'seed' | 'number'>[];
  readonly needsRealProcesses?: string | undefined;
};

export function planDrill({ name, deployment, steps, needsRealProcesses }: Outline): Drill {
  const backend = needsRealProcesses === undefined ? 'simulated' : 'real';
  const numbered = steps.map((step, at) => ({ ...step, seed: 0, number: at + 1 }));
  return withSeed({ drill: name, seed: 0, backend, deployment, traffic: 'light', steps: numbered }, 0);
}

/** The same drill with other requests, timings and random choices. */
export function withSeed(drill: Drill, seed: number): Drill {
  // The seed includes the name, so that drills on the same deployment do not all begin with the same requests.
  const random = seededRandom(hash('sha256', `${drill.drill} ${seed}`, 'buffer').readUInt32BE());
  const next = () => random.integer(2 ** 31);
  return { ...drill, seed: next(), drillSeed: seed, steps: drill.steps.map((step) => ({ ...step, seed: next() })) };
}
