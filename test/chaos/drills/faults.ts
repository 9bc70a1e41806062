/** Generates the drills of the faults from their table. */
import { faults } from '../faults/faults.ts';
import { deployments, smallestThatFits } from './deployments.ts';
import { type Drill, planDrill } from './drill.ts';

export function faultDrills(): Drill[] {
  return Object.entries(faults).flatMap(([name, fault]) =>
    (fault.drillsOn ?? [smallestThatFits(fault.fits)]).map((kind) =>
      planDrill({
        name: `${name}: ${kind}`,
        deployment: deployments[kind],
        steps: (fault.variants ?? ['']).map((variant) => ({ kind: 'fault', name, variant })),
        needsRealProcesses: fault.needsRealProcesses,
      }),
    ),
  );
}
