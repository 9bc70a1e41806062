import { test } from 'vitest';
import { sized } from '../../support/size.ts';
import { runSeeds } from '../run-seeds.ts';
import { severalSites } from './run-seed.ts';

const seeds = sized({ sample: 10, full: 2_000 });
const timeoutMs = sized({ sample: 300_000, full: 3 * 3_600_000 });

test(
  `${seeds} groups of sites live through partitions, crashes and restores, and end equal`,
  async () => {
    await runSeeds(severalSites, seeds, 'test/simulation/sites/sites.ci.test.ts');
  },
  timeoutMs,
);
