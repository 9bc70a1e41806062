/** Runs many seeds and adds up their counts. */
import { isReplay, replayWith, seedsToRun, traceTo } from '../support/seeds.ts';
import { runInWorkers, type Simulation } from './seed-workers.ts';
import { Tally } from './tally.ts';

/** This many seeds are enough for even the rarest fault to strike. */
const seedsForEveryFault = 1_000;

/** Prints the counts. Throws if seeds failed or had too few faults. */
export async function runSeeds(simulation: Simulation, count: number, file: string): Promise<void> {
  const total = new Tally();
  const seeds = seedsToRun(simulation.firstSeed ?? 1, count);
  if (isReplay()) for (const seed of seeds) total.addAll((await simulation.runSeed({ seed, trace: traceTo() })).counts);
  else await runAll(simulation, seeds, total, file);
  for (const line of total.lines()) console.log(line);
  console.log(
    `${seeds.length} seeds, ${total.operations} operations, ${total.faults} faults, nothing lost, nothing left behind`,
  );
  const never = total.neverHappened();
  if (seeds.length >= seedsForEveryFault && never.length > 0)
    throw new Error(`These faults never struck: ${never.join(', ')}`);
}

const tellEvery = 100;

/** Runs all seeds, so that one failure does not hide another. */
async function runAll(simulation: Simulation, seeds: readonly number[], total: Tally, file: string): Promise<void> {
  const failures: string[] = [];
  let done = 0;
  await runInWorkers(simulation, seeds, (outcome) => {
    done += 1;
    if (done % tellEvery === 0) console.log(`${done} of ${seeds.length} seeds, ${failures.length} failed`);
    if ('counts' in outcome) return total.addAll(outcome.counts);
    const replay = replayWith(outcome.seed, file);
    const failure = `seed ${outcome.seed} failed; replay it with: ${replay}\n${outcome.failure}`;
    console.log(failure);
    failures.push(failure);
  });
  if (failures.length > 0) throw new Error(`${failures.length} of ${seeds.length} seeds failed\n${failures[0]}`);
}
