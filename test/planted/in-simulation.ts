/**
 * Checks that the simulation finds each planted fault that has a recorded seed, and nothing without the fault. Changes
 * of the program change what a seed does, so the following seeds are tried too.
 */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { describe, expect, test } from 'vitest';
import { runShare, type SeedOutcome } from '../simulation/seed-workers.ts';
import { seedsToRun } from '../support/seeds.ts';
import { type PlantedFault, replayCommand, withPlanted } from './fault.ts';

/** The simulations, by the name of their list of faults. Some races between nodes occur in few seeds. */
const simulations = {
  simulation: { worker: 'test/simulation/seed-worker.ts', seedsTried: 20, seedsPerWorker: 1 },
  nodes: { worker: 'test/simulation/nodes/seed-worker.ts', seedsTried: 600, seedsPerWorker: 10 },
  failover: { worker: 'test/simulation/failover/seed-worker.ts', seedsTried: 1_500, seedsPerWorker: 30 },
};

const subjects = { simulation: '', nodes: ' of several nodes', failover: ' of failovers' };

type List = keyof typeof simulations;
type Failure = Extract<SeedOutcome, { readonly failure: string }>;

const projectRoot = join(import.meta.dirname, '../..');

export function describePlantedSimulation(list: List, faults: readonly PlantedFault[]): void {
  describe(`the simulation${subjects[list]} finds`, () => {
    for (const fault of faults) test(fault.name, () => mustBeFound(list, fault));
    test('nothing in the program itself, by the same seeds', () => mustFindNothing(list, faults));
  });
}

async function mustBeFound(list: List, fault: PlantedFault): Promise<void> {
  const replay = (seed: number) => replayCommand(fault.name, seed);
  const seeds = seedsToRun(fault.seed ?? 1, simulations[list].seedsTried);
  const found = await withPlanted(fault.edits, (directory) => firstFailure(list, seeds, directory));
  if (found === undefined)
    throw new Error(`no seed from ${seeds[0]} to ${seeds.at(-1)} finds it; replay with: ${replay(seeds[0] as number)}`);
  const { seed, failure } = found;
  expect(failure, 'how it was found').toMatch(
    /^((Violation|CopysetError): |Error: (at [\d.]+ ms|the sites do not settle))/,
  );
  console.log(`${fault.name}: found by seed ${seed}; replay it with: ${replay(seed)}\n  ${failure.split('\n')[0]}`);
}

async function mustFindNothing(list: List, faults: readonly PlantedFault[]): Promise<void> {
  const seeds = new Set(faults.map((fault) => fault.seed ?? 1));
  expect(await firstFailure(list, [...seeds], projectRoot)).toBeUndefined();
}

/** Runs the seeds in the project in `directory`. The first seed runs alone, because it usually is enough. */
async function firstFailure(list: List, seeds: readonly number[], directory: string): Promise<Failure | undefined> {
  const { worker, seedsPerWorker } = simulations[list];
  const failures: Failure[] = [];
  const onOutcome = (outcome: SeedOutcome) => {
    if ('failure' in outcome) failures.push(outcome);
  };
  const left = [...seeds];
  for (let count = 1; left.length > 0 && failures.length === 0; count = seedsPerWorker)
    await runShare(left.splice(0, count), onOutcome, pathToFileURL(join(directory, worker)));
  return failures[0];
}
