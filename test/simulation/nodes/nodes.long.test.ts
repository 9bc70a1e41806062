/** The full run of the simulation of several nodes. In CI, nodes.test.ts runs its first seeds instead. */
import { expect, test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { runSeeds } from '../run-seeds.ts';
import { codedNodes, severalNodes } from './run-seed.ts';

const seeds = 2_000;

test.skipIf(!isFullRun)(
  `${seeds} sites of several nodes live through crashes, pauses and network faults, and lose nothing`,
  async () => {
    const never = await runSeeds(severalNodes, seeds, 'test/simulation/nodes/nodes.long.test.ts');
    expect(never, 'faults that never struck').toEqual([]);
  },
  6 * 3_600_000,
);

test.skipIf(!isFullRun)(
  '1000 sites with coded buckets do so too',
  async () => {
    const never = await runSeeds(codedNodes, 1_000, 'test/simulation/nodes/nodes.long.test.ts');
    expect(never, 'faults that never struck').toEqual([]);
  },
  6 * 3_600_000,
);
