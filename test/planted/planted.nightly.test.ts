/** The tests find the planted faults. The sample has one fault for each way of finding them. */
import { sized } from '../support/size.ts';
import { faultLists, type PlantedFault, readFaults } from './fault.ts';
import { describePlantedSimulation } from './in-simulation.ts';
import { describePlantedUnits } from './in-units.ts';
import { describePlantedSuites } from './seeded-suites.ts';

const sampleOf = <T extends PlantedFault>(faults: readonly T[]) =>
  faults.slice(0, sized({ sample: 1, full: faults.length }));

for (const list of ['simulation', 'nodes', 'failover'] as const) {
  const seeded = (await readFaults(list)).filter(({ suite, seed }) => suite === undefined && seed !== undefined);
  describePlantedSimulation(list, sampleOf(seeded));
}

const all = (await Promise.all(faultLists.map(readFaults))).flat();
const inSuites = all.flatMap(({ suite, seed, ...fault }) =>
  suite === undefined || seed === undefined ? [] : { ...fault, suite, seed },
);
describePlantedSuites(sampleOf(inSuites));
describePlantedUnits(sampleOf(all.filter(({ expectFoundBy }) => expectFoundBy !== undefined)));
