import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import type { Host } from '../deployment/host.ts';
import type { DeploymentPlan } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';

/** A fault that has begun. `text` and the result of `end` are sentences for the timeline. */
export type Begun = { readonly text: string; end?(): string | Promise<string> };

export type Fault = {
  /** Whether the fault can happen in such a deployment. By default it can. */
  fits?(plan: DeploymentPlan): boolean;
  readonly isSlowness?: boolean;
  /** Returns undefined if the fault cannot happen now. */
  begin(world: World, random: Random): Promise<Begun | undefined>;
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
