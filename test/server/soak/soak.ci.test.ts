import { test } from 'vitest';
import { seedsToRun } from '../../support/seeds.ts';
import { soak } from './soak.ts';

const [seed = 1] = seedsToRun(1, 1);

test.runIf(process.platform === 'linux')(
  'amid faults, no tenant gets a wrong byte, and all memory returns',
  async () => {
    await soak({ nodes: 1, edges: 0, hasTls: true }, { seed, seconds: 10 });
  },
  300_000,
);
