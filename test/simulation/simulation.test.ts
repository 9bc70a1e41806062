/** The short version: the first 3 of the 2,000 seeds. */
import { test } from 'vitest';
import { codedMachine, oneMachine } from './run-seed.ts';
import { runSeeds } from './run-seeds.ts';

const seeds = 3;

test(`${seeds} stores live through kills, power cuts, lost volumes and failing calls, and lose nothing`, async () => {
  await runSeeds(oneMachine, seeds, 'test/simulation/simulation.test.ts');
}, 600_000);

test('a store with coded buckets does so too', async () => {
  await runSeeds(codedMachine, 1, 'test/simulation/simulation.test.ts');
}, 600_000);
