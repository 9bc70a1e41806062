/** The short version of failover.long.test.ts. */
import { test } from 'vitest';
import { runSeeds } from '../run-seeds.ts';
import { failovers } from './run-seed.ts';

const seeds = 20;

test(`${seeds} groups of sites live through concurrent writes, moves and failovers, and end equal`, async () => {
  await runSeeds(failovers, seeds, 'test/simulation/failover/failover.test.ts');
}, 600_000);
