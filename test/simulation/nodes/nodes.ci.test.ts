import { expect, test } from 'vitest';
import { sized } from '../../support/size.ts';
import { runSeeds } from '../run-seeds.ts';
import { codedNodes, runSeed, severalNodes } from './run-seed.ts';

const file = 'test/simulation/nodes/nodes.ci.test.ts';
/** The sample has one seed for each kind of site. */
const seeds = sized({ sample: 6, full: 2_000 });
const timeoutMs = sized({ sample: 300_000, full: 6 * 3_600_000 });

test(
  `${seeds} sites of several nodes live through crashes, pauses and network faults, and lose nothing`,
  async () => {
    await runSeeds(severalNodes, seeds, file);
  },
  timeoutMs,
);

test(
  'sites with coded buckets do so too',
  async () => {
    await runSeeds(codedNodes, sized({ sample: 2, full: 1_000 }), file);
  },
  timeoutMs,
);

test(
  'a seed always gives the same history',
  async () => {
    const traces: string[][] = [[], []];
    for (const lines of traces) await runSeed({ seed: 5, trace: (line) => void lines.push(line) });
    expect(traces[1]).toEqual(traces[0]);
  },
  timeoutMs,
);
