import { test } from 'vitest';
import { sized } from '../support/size.ts';
import { codedMachine, oneMachine } from './run-seed.ts';
import { runSeeds } from './run-seeds.ts';

const seeds = sized({ sample: 3, full: 2_000 });
const timeoutMs = sized({ sample: 300_000, full: 6 * 3_600_000 });

test(
  `${seeds} stores live through kills, power cuts, lost volumes and failing calls, and lose nothing`,
  async () => {
    await runSeeds(oneMachine, seeds, 'test/simulation/simulation.ci.test.ts');
  },
  timeoutMs,
);

test(
  'stores with coded buckets do so too',
  async () => {
    await runSeeds(codedMachine, sized({ sample: 1, full: 500 }), 'test/simulation/simulation.ci.test.ts');
  },
  timeoutMs,
);
