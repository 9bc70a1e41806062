/** The short version of sites.long.test.ts. */
import { test } from 'vitest';
import { runSeeds } from '../run-seeds.ts';
import { severalSites } from './run-seed.ts';

const seeds = 10;

test(`${seeds} groups of sites live through partitions, crashes and restores, and end equal`, async () => {
  await runSeeds(severalSites, seeds, 'test/simulation/sites/sites.test.ts');
}, 600_000);
