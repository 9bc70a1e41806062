/**
 * A case is one use of a command. It creates the situation that the command needs, runs the command, and looks at the
 * effect from outside. An exit code is not an effect.
 */
import type { DeploymentPlan, SitePlan } from '../deployment/plan.ts';
import type { DeploymentName } from '../drills/deployments.ts';
import type { Desk } from './desk.ts';

type Story = (desk: Desk) => Promise<void>;

export type Case = { readonly run: Story; readonly isDangerous?: boolean; readonly isOnlyForDrills?: boolean };

/** The commands of a topic share one drill on each of its deployments. */
export type Topic = {
  readonly drillsOn: readonly DeploymentName[];
  /** Whether the cases can run in this site. By default they can. */
  fits?(site: SitePlan, plan: DeploymentPlan): boolean;
  /** Whether the cases stop machines or destroy disks, so that a random run must first end its faults. */
  readonly needsHealth?: boolean;
  readonly needsRealProcesses?: string;
  /** The cases of each command, by their names. */
  readonly commands: Readonly<Record<string, Readonly<Record<string, Story | Case>>>>;
};

export function toCase(given: Story | Case): Case {
  return typeof given === 'function' ? { run: given } : given;
}

/** A drill runs such a case in every manner (see `Desk.change`). */
export function dangerous(run: Story): Case {
  return { run, isDangerous: true };
}

/** Marks a case that relies on the drill's deployment, or that uses only guests, which no fault would reach. */
export function onlyInDrills(given: Story | Case): Case {
  return { ...toCase(given), isOnlyForDrills: true };
}
