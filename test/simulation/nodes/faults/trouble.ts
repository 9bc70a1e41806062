/**
 * Strikes a site with faults. Each seed uses only a few kinds, so that rare combinations of them are tried many times
 * (Groce and others, "Swarm Testing", 2012).
 */
import { pick, seededRandom, shuffled } from '../../../../src/base/random.ts';
import { firstCodedSeed } from '../../../support/seeds.ts';
import type { SimulatedSite } from '../site/site.ts';
import type { Operator } from '../workload/operator.ts';
import { collectorFaults } from './collector-faults.ts';
import type { Fault } from './fault.ts';
import { layoutFaults, lossOfNode } from './layout-faults.ts';
import { machineFaults } from './machine-faults.ts';
import { networkFaults } from './network-faults.ts';

const faults = Object.entries({ ...networkFaults, ...machineFaults, ...layoutFaults, ...collectorFaults });
/** These two have many variants, so each seed may get them once more. */
const versatile = faults.filter(([name]) => name === 'slow step' || name === 'message after its caller gave up');
/** Moves are where fragments differ most from copies, so a site with a code gets these more often. */
const moving = Object.entries({ ...layoutFaults, 'loss of a node': lossOfNode });
const faultsAtOnce = 2;

/** The kinds depend only on the seed, so a seed that finds a bug keeps its kinds when the program changes. */
export function faultsOf(seed: number): (readonly [name: string, fault: Fault])[] {
  const random = seededRandom(seed);
  const chosen = [
    ...shuffled(random, faults).slice(0, 2 + random.integer(5)),
    ...versatile.filter(() => random.float() < 0.4),
  ];
  return seed < firstCodedSeed ? chosen : [...chosen, ...moving.filter(() => random.float() < 0.5)];
}

/** Resolves when the last fault is over. */
export async function makeTrouble(site: SimulatedSite, operator: Operator, isOver: () => boolean): Promise<void> {
  const { world } = site;
  const { random, clock, tally } = world;
  const chosen = faultsOf(world.seed);
  for (const [name] of faults) tally.happened('fault', name, 0);
  const strikeRepeatedly = async () => {
    while (!isOver()) {
      const [[name, fault], machine] = [pick(random, chosen), site.anyMachine()];
      tally.happened('fault', name);
      world.note(`fault begins: ${name} (${machine.name})`);
      await fault({ world, site, operator, machine });
      world.note(`fault ends: ${name} (${machine.name})`);
      await clock.sleep(world.duration(200, 3_000));
    }
  };
  await Promise.all(Array.from({ length: faultsAtOnce }, strikeRepeatedly));
}
