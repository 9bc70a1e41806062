/** Checks that unit tests find each planted fault, by a failed test and not by a crash. */
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, test } from 'vitest';
import { type PlantedFault, withPlanted } from './fault.ts';

const reportName = 'report.json';

export function describePlantedUnits(faults: readonly PlantedFault[]): void {
  for (const [file, ofFile] of Map.groupBy(faults, ({ expectFoundBy }) => String(expectFoundBy))) {
    describe(`${file} finds`, () => {
      for (const fault of ofFile) test(fault.name, () => mustBeFound(fault, file));
      test('nothing in the program itself', () => mustFindNothing(file));
    });
  }
}

async function mustBeFound(fault: PlantedFault, file: string): Promise<void> {
  const { failed } = await withPlanted(fault.edits, (directory) => runTests(directory, file));
  expect(failed, `tests of ${file} that fail`).toBeGreaterThan(0);
}

async function mustFindNothing(file: string): Promise<void> {
  const { failed, passed } = await withPlanted([], (directory) => runTests(directory, file));
  expect(failed).toBe(0);
  expect(passed).toBeGreaterThan(0);
}

type Counted = { readonly failed: number; readonly passed: number };

/** The file runs as it does in CI, so a fault must be found by the sample and with the fixed seed. */
async function runTests(directory: string, file: string): Promise<Counted> {
  const vitest = join(directory, 'node_modules/vitest/vitest.mjs');
  const report = ['--reporter=json', `--outputFile=${reportName}`];
  const env = { ...process.env, VITEST: undefined, VITEST_WORKER_ID: undefined, VITEST_POOL_ID: undefined };
  const run = promisify(execFile)(process.execPath, [vitest, 'run', '--bail=1', ...report, file], {
    cwd: directory,
    env: { ...env, TEST_SIZE: 'sample', TEST_PROPERTY_SEED: '1' },
    maxBuffer: 64 * 1024 * 1024,
  });
  await run.catch(() => undefined); // the report names the failed tests; if there is none, reading it fails
  const counts = JSON.parse(await readFile(join(directory, reportName), 'utf8'));
  return { failed: counts.numFailedTests, passed: counts.numPassedTests };
}
