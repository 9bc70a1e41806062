/** The state that the parts of a run share. */

import type { Host } from './backends/backend.ts';
import type { History } from './checks/history.ts';
import type { Deployment } from './deployment/deployment.ts';
import type { Node } from './deployment/node.ts';
import type { Accounts } from './deployment/setup.ts';
import type { Plan } from './plan.ts';
import type { Timeline } from './timeline.ts';

/** A fault, or a setting of the operator, that lasts for a few steps. */
export type Disturbance = {
  /** Whether it only slows things down. `status` makes no promise about speed. */
  readonly isSlowness?: boolean;
  /** The machines of the place that a fault has struck. */
  readonly hosts?: readonly Host[];
  end(): unknown;
};

export type World = Accounts & {
  readonly plan: Plan;
  readonly deployment: Deployment;
  readonly timeline: Timeline;
  readonly history: History;
  /** The current disturbances, each with the number of the step before which it ends. */
  readonly disturbances: Map<Disturbance, number>;
  /** The commands that should have taken back a setting, but failed. They are repeated after the faults. */
  readonly unfinished: { readonly node: Node; readonly line: string }[];
  /** The checks that faults have left for the time after the next recovery. */
  readonly whenHealthy: (() => Promise<void>)[];
  /** When a fault last began or ended. */
  lastFaultMs: number;
  /** The time to which the clocks have last leapt, if they have. */
  lastLeapMs?: number;
};

/** Ends the disturbances that are due to end before this step, by default all. */
export async function endDisturbances({ disturbances }: World, step = Infinity): Promise<void> {
  for (const [disturbance, endStep] of disturbances) {
    if (endStep > step) continue;
    await disturbance.end();
    disturbances.delete(disturbance);
  }
}
