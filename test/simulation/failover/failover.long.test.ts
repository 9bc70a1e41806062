/**
 * The full run of the simulation of multi-primary buckets and failovers. In CI, failover.test.ts runs its first seeds.
 */
import { expect, test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { runSeeds } from '../run-seeds.ts';
import { failovers } from './run-seed.ts';

const seeds = 5_000;

test.skipIf(!isFullRun)(
  `${seeds} groups of sites live through concurrent writes, moves and failovers, and end equal`,
  async () => {
    const never = await runSeeds(failovers, seeds, 'test/simulation/failover/failover.long.test.ts');
    expect(never, 'faults that never struck').toEqual([]);
  },
  3 * 3_600_000,
);
