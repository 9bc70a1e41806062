import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import type { Host } from '../backends/backend.ts';
import type { DeploymentPlan } from '../deployment/plan.ts';
import type { DeploymentName } from '../drills/deployments.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import type { Place } from './places.ts';

/** A fault that has begun. `text` and the result of `end` are sentences for the timeline. */
export type Begun = { readonly text: string; end?(): string | Promise<string> };

/** The work that servers do in the background. */
export type Job = 'backup' | 'collection' | 'repair' | 'scrub' | 'lifecycle' | 'replication';

export type Fault = {
  /** Whether the fault can happen in such a deployment. By default it can. */
  readonly fits?: (plan: DeploymentPlan) => boolean;
  readonly isSlowness?: boolean;
  /** The reason why the simulation cannot have this fault. */
  readonly needsRealProcesses?: string;
  /** The reason why real processes cannot have this fault. */
  readonly needsVirtualTime?: string;
  /** The deployments in which the fault means different things. By default, the smallest that fits has a drill. */
  readonly drillsOn?: readonly DeploymentName[];
  /** The ways in which the fault can happen. A drill deals them all, and each must take effect. */
  readonly variants?: readonly string[];
  /**
   * The places where the fault can strike. `begin` gets the machines of one place. Without this field, it chooses them
   * itself.
   */
  readonly places?: readonly Place[];
  /** Whether `begin` takes effect at once, so that the fault can strike at the moments of moments.ts. */
  readonly isSudden?: boolean;
  /** Whether a site that it strikes no longer answers the others, so that `status` advises going on without it. */
  readonly isOutage?: boolean;
  /** The number of alternatives that `status` offers, if the fault needs an operator. A drill tries each. */
  readonly remedies?: number;
  /** In a drill, the fault lasts until these jobs have run. */
  readonly affects?: readonly Job[];
  /** Returns undefined if the fault cannot happen now. `variant` is empty if the fault has none. */
  begin(world: World, random: Random, variant: string, hosts: readonly Host[]): Promise<Begun | undefined>;
};

/** A lease ends after four seconds, and a link counts as unreachable after ten. */
const noticeMs = 12_000;

/** Gives `status` the time that it may need to notice the last fault. */
export function untilNoticed({ lastFaultMs }: World): Promise<void> {
  return sleep(Math.max(0, lastFaultMs + noticeMs - now()));
}

export function pickIfAny<T>(random: Random, list: readonly T[]): T | undefined {
  return list.length === 0 ? undefined : pick(random, list);
}

export function isRunning({ state }: Host): boolean {
  return state === 'running';
}

export function namesOf(list: readonly { readonly name: string }[]): string {
  return list.map(({ name }) => name).join(', ');
}
