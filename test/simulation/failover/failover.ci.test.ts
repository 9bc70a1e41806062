import { test } from 'vitest';
import { sized } from '../../support/size.ts';
import { runSeeds } from '../run-seeds.ts';
import { failovers } from './run-seed.ts';

const seeds = sized({ sample: 20, full: 5_000 });
const timeoutMs = sized({ sample: 300_000, full: 3 * 3_600_000 });

test(
  `${seeds} groups of sites live through concurrent writes, moves and failovers, and end equal`,
  async () => {
    await runSeeds(failovers, seeds, 'test/simulation/failover/failover.ci.test.ts');
  },
  timeoutMs,
);
