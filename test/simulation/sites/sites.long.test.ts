/** The full run of the simulation of several sites. In CI, sites.test.ts runs its first seeds instead. */
import { expect, test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { runSeeds } from '../run-seeds.ts';
import { severalSites } from './run-seed.ts';

const seeds = 2_000;

test.skipIf(!isFullRun)(
  `${seeds} groups of sites live through partitions, overflowing logs and restores, and end equal`,
  async () => {
    const never = await runSeeds(severalSites, seeds, 'test/simulation/sites/sites.long.test.ts');
    expect(never, 'faults that never struck').toEqual([]);
  },
  3 * 3_600_000,
);
