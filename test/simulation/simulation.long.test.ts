/**
 * The full run: 2,000 seeds with 500 operations each. If only a share of the long tests runs, simulation.test.ts
 * replaces it.
 */
import { expect, test } from 'vitest';
import { shareOf } from '../../tools/long-share.ts';
import { codedMachine, oneMachine } from './run-seed.ts';
import { runSeeds } from './run-seeds.ts';

const all = 2_000;
const seeds = shareOf(all);

test.skipIf(seeds < all)(
  `${seeds} stores live through kills, power cuts, lost volumes and failing calls, and lose nothing`,
  async () => {
    const never = await runSeeds(oneMachine, seeds, 'test/simulation/simulation.long.test.ts');
    expect(never, 'faults that never struck').toEqual([]);
  },
  6 * 3_600_000,
);

test.skipIf(seeds < all)(
  '500 stores with coded buckets do so too',
  async () => {
    await runSeeds(codedMachine, 500, 'test/simulation/simulation.long.test.ts');
  },
  6 * 3_600_000,
);
