import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { isFullRun } from './tools/long-share.ts';
import { notQuick } from './tools/quick-tests.ts';
import { omittedFiles } from './tools/slow-tests.ts';

/** Tests that `npm test` leaves out, but `.ci/run` runs: they need installed programs, or take minutes. */
const onlyInCi = [
  '{src,planner,tools,test}/**/*.ci.test.ts',
  'test/cli/{cli,dev}.test.ts',
  'test/cli/{commands,predict}/**/*.test.ts',
  'test/server/{serve,upgrade/newer-store}.test.ts',
  'test/server/{overload,threads}/**/*.test.ts',
  'test/api/{console,s3/stock-clients,s3/wire}/**/*.test.ts',
  'test/store/{catalog,clock,disks,durability,engines,faults,models}/**/*.test.ts',
  'test/{planted,simulation,project/bench,project/deploy}/**/*.test.ts',
];

/** tools/test.ts sets this variable for a plain `npm test`. */
const leftToCi = process.env.COPYSET_QUICK_TESTS === undefined ? [] : notQuick;

/** These seeds check that nodes answer in time, so they run after all other tests, with the machine to themselves. */
const chaosSeeds = 'test/chaos/seeds.ci.test.ts';

/** The default of one second is too short on a busy machine. */
const expect = { poll: { timeout: 20_000 } };

/** Node loads the code as it does in production. Vite's module runner would make every call between files slower. */
const experimental = { viteModuleRunner: false, nodeLoader: false };

const execArgv = [`--import=${new URL('bin/resolve-sources.mjs', import.meta.url).href}`];

const processTests = {
  pool: 'forks',
  execArgv,
  testTimeout: 120_000,
  hookTimeout: 120_000,
  expect,
  experimental,
} as const;

/**
 * `unit`: fast tests that share one process. `process`: tests that start processes, each file in its own process. `ci`:
 * see above. `long`: runs with `npm run test:long`.
 */
export default defineConfig({
  test: {
    maxWorkers: Math.max(3, availableParallelism() - 1), // many tests wait for real servers
    projects: [
      {
        test: {
          name: 'unit',
          include: ['{src,planner,console,tools}/**/*.test.ts'],
          exclude: ['**/*.{process,ci,long}.test.ts', ...leftToCi],
          pool: 'threads',
          isolate: false,
          testTimeout: 60_000,
          expect,
          experimental,
        },
      },
      {
        test: {
          name: 'process',
          include: ['{src,planner,tools}/**/*.process.test.ts', 'test/**/*.test.ts'],
          exclude: [...onlyInCi, '**/*.long.test.ts', ...leftToCi],
          ...processTests,
        },
      },
      {
        test: {
          name: 'ci',
          include: onlyInCi,
          exclude: ['**/*.long.test.ts', chaosSeeds, ...omittedFiles],
          ...processTests,
        },
      },
      { test: { name: 'chaos', include: [chaosSeeds], sequence: { groupOrder: 1 }, ...processTests } },
      {
        test: {
          name: 'long',
          include: ['{src,planner,tools,test}/**/*.long.test.ts'],
          pool: 'forks',
          execArgv,
          // At their full size, long tests need the whole machine. A share of them runs beside the other tests.
          ...(isFullRun && { fileParallelism: false }),
          testTimeout: 3_600_000,
          hookTimeout: 600_000,
          expect,
          experimental,
        },
      },
    ],
  },
});
