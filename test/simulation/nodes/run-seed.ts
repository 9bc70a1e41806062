/**
 * Runs one seed of the simulation of several nodes: clients and faults, and then a quiet time in which the site must
 * recover by itself.
 *
 * Replay a seed with a trace: `node test/simulation/nodes/run-seed.ts SEED`
 */

import { firstCodedSeed } from '../../support/seeds.ts';
import type { Simulation } from '../seed-workers.ts';
import type { Tally } from '../tally.ts';
import { untilAllServe, untilTidy } from './check/settled.ts';
import { maxClockErrorMs } from './faults/machine-faults.ts';
import { makeTrouble } from './faults/trouble.ts';
import { planOf, SimulatedSite } from './site/site.ts';
import { ObjectClients } from './workload/object-clients.ts';
import { Operator } from './workload/operator.ts';
import { changeSettings, prepareSettings, recreateBucket } from './workload/settings.ts';
import { type Trace, World } from './world.ts';

const clientCount = 4;
/** The list has seven entries, so that each count occurs with each of the six or five plans of a site. */
const sliceCounts = [1, 4, 2, 1, 4, 2, 1];
const troubleMs = 20_000;
/** A seed that takes longer hangs. */
const maxMs = 600_000;

export const severalNodes: Simulation = {
  runSeed,
  program: new URL('./seed-worker.ts', import.meta.url),
  seedsPerWorker: 50,
};

export const codedNodes: Simulation = { ...severalNodes, firstSeed: firstCodedSeed, seedsPerWorker: 25 };

/** Throws if something went wrong. Returns counts of what happened. */
export async function runSeed({ seed, trace }: { readonly seed: number; readonly trace?: Trace }): Promise<Tally> {
  const world = new World(seed, trace);
  world.slices = sliceCounts[seed % sliceCounts.length] as number;
  await world.run(history(new SimulatedSite(world, planOf(seed))), maxMs);
  return world.tally;
}

async function history(site: SimulatedSite): Promise<void> {
  const { world } = site;
  const [clients, operator] = [new ObjectClients(site), new Operator(site)];
  world.note(`the site: ${JSON.stringify(site.plan)}, with ${world.slices} slices`);
  await site.start();
  await untilAllServe(site);
  await clients.prepare();
  await prepareSettings(site);

  const endMs = world.nowMs + troubleMs;
  const isOver = () => world.nowMs >= endMs;
  const users = Promise.all([
    ...Array.from({ length: clientCount }, () => clients.work(isOver)),
    changeSettings(site, isOver),
    recreateBucket(site, isOver),
    operator.keepCollecting(isOver),
  ]);
  world.watch(users);
  await makeTrouble(site, operator, isOver);
  world.note('the faults are over');

  await world.network.drained();
  await untilAllServe(site);
  await users;
  await clients.abortUploads();
  await operator.fillHoles();
  await agreeOnTime(site);
  await untilTidy(site);
  await clients.verify();
}

/**
 * A block is not collected before the time at which it was written, so a clock that was ahead delays that. Here all
 * clocks jump past that time, and the nodes restart, because they compute ages from the time of their start.
 */
async function agreeOnTime(site: SimulatedSite): Promise<void> {
  if (!site.machines.some(({ wasClockWrong }) => wasClockWrong)) return;
  for (const machine of site.machines) {
    machine.setClock(maxClockErrorMs);
    machine.restart();
  }
  await site.world.clock.sleep(1);
  await untilAllServe(site);
}

if (import.meta.main) await runSeed({ seed: Number(process.argv[2] ?? 1), trace: console.log });
