/** All drills. */
import { commandDrills } from './commands.ts';
import { deployments } from './deployments.ts';
import { type Drill, planDrill } from './drill.ts';
import { faultDrills } from './faults.ts';

/** Stops the nodes that `status` calls spare. */
function assuranceDrill(): Drill {
  const steps = Array.from({ length: 3 }, () => ({ kind: 'assurance', name: '' }) as const);
  return planDrill({ name: 'spare nodes: coded cluster', deployment: deployments['coded cluster'], steps });
}

/** The simulation is a model. This drill shows that real disks and connections behave like it where it matters most. */
function realFailoverDrill(): Drill {
  return planDrill({
    name: 'failover after a real power loss: three sites',
    deployment: deployments['three sites'],
    steps: [{ kind: 'fault', name: 'power loss', place: 'home', moment: 'requests' }],
    needsRealProcesses: 'It compares the simulation with real machines.',
  });
}

export function allDrills(): Drill[] {
  return [...faultDrills(), ...commandDrills(), assuranceDrill(), realFailoverDrill()];
}
