import { fullRunTest } from '../../support/full-run.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { runSeed } from './run-seed.ts';

fullRunTest(
  'the members of etcd settle after 2,000 random lives',
  async () => {
    for (const seed of seedsToRun(100, 2_000)) await runSeed(seed);
  },
  1_800_000,
);
