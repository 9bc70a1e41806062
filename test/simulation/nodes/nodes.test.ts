/** The short version of nodes.long.test.ts. */

import { expect, test } from 'vitest';
import { fullRunTest } from '../../support/full-run.ts';
import { runSeeds } from '../run-seeds.ts';
import { codedNodes, runSeed, severalNodes } from './run-seed.ts';

const file = 'test/simulation/nodes/nodes.test.ts';
/** One for each kind of site. */
const seeds = 6;
const timeoutMs = 600_000;

test(
  `${seeds} sites of several nodes live through crashes, pauses and network faults, and lose nothing`,
  async () => {
    await runSeeds(severalNodes, seeds, file);
  },
  timeoutMs,
);

test(
  '2 sites with coded buckets do so too',
  async () => {
    await runSeeds(codedNodes, 2, file);
  },
  timeoutMs,
);

fullRunTest(
  'a seed always gives the same history',
  async () => {
    const traces: string[][] = [[], []];
    for (const lines of traces) await runSeed({ seed: 5, trace: (line) => void lines.push(line) });
    expect(traces[1]).toEqual(traces[0]);
  },
  timeoutMs,
);
