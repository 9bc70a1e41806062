/** All drills. */
import { deployments } from './deployments.ts';
import { type Drill, planDrill } from './drill.ts';
import { faultDrills } from './faults.ts';

/** Stops the nodes that `status` calls spare. */
function assuranceDrill(): Drill {
  const steps = Array.from({ length: 3 }, () => ({ kind: 'assurance', name: '' }) as const);
  return planDrill({ name: 'spare nodes: coded cluster', deployment: deployments['coded cluster'], steps });
}

export function allDrills(): Drill[] {
  return [...faultDrills(), assuranceDrill()];
}
