/**
 * `npm test`: runs the fast tests that need only npm (see quick-tests.ts), and lists the skipped ones with the reason.
 * Each check of tools/check.ts counts as one test. The last line is for scripts: `N passed, N failed, N skipped`.
 *
 * Usage: `tools/test.ts quick|ci|long|release [vitest arguments]`. With arguments the static checks are left out. `ci`
 * runs all tests that this machine can run, and the share COPYSET_LONG_SHARE of the long ones (see long-share.ts).
 * `long` runs the same without the static checks, because files of every kind leave variants to full runs. `release`
 * tests the files in dist/, and fails if a test is skipped. Its arguments replace the list of test files.
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { runChecks } from './check.ts';
import { packaged, root, run } from './process.ts';
import { omittedFiles } from './slow-tests.ts';
import { budgetTable } from './time-budgets.ts';

type Counts = { readonly passed: number; readonly failed: number; readonly skipped: readonly string[] };

/** The parts of vitest's JSON report that are used here. */
type Report = {
  readonly testResults: readonly {
    readonly name: string;
    readonly status: string;
    readonly startTime?: number;
    readonly endTime?: number;
    readonly assertionResults: readonly {
      readonly status: string;
      readonly fullName: string;
      readonly failureMessages?: readonly string[];
    }[];
  }[];
};

/** These tests take their packages from test/project/deploy/release-files.ts. */
const releaseTests = [
  'npm-package',
  'helm-chart',
  'empty-system',
  'docker-image',
  'debian-package.long',
  'debian-site',
];

function projectsOf(mode: string): readonly string[] {
  return mode === 'quick' ? ['unit', 'process'] : ['unit', 'process', 'ci', 'long', 'chaos'];
}

/** Counts a file that could not be loaded as a failed test. */
export function countReport(report: Report, exitCode: number): Counts {
  const tests = report.testResults.flatMap((file) => file.assertionResults);
  const failedTests = tests.filter((test) => test.status === 'failed').length;
  const brokenFiles = report.testResults.filter(
    (file) => file.status === 'failed' && file.assertionResults.every((test) => test.status !== 'failed'),
  ).length;
  const failed = failedTests + brokenFiles;
  return {
    passed: tests.filter((test) => test.status === 'passed').length,
    failed: failed === 0 && exitCode !== 0 ? 1 : failed,
    skipped: tests.filter((test) => !['passed', 'failed'].includes(test.status)).map((test) => test.fullName),
  };
}

async function runVitest(mode: string, args: readonly string[]): Promise<Counts> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-test-'));
  const output = join(folder, 'report.json');
  try {
    const chosen = projectsOf(mode).flatMap((name) => ['--project', name]);
    const reporters = ['--reporter=default', '--reporter=json', `--outputFile.json=${output}`];
    const exitCode = await run(packaged('vitest'), ['run', ...chosen, ...reporters, ...args]);
    const report = JSON.parse(await readFile(output, 'utf8')) as Report;
    const times = report.testResults.map(({ name, startTime = 0, endTime = 0 }) => ({
      path: relative(process.cwd(), name),
      ms: endTime - startTime,
    }));
    if (mode === 'ci') console.log(budgetTable(times));
    const ran = countReport(report, exitCode);
    const omitted = mode === 'quick' || args.length > 0 ? [] : omittedFiles;
    const counts = {
      ...ran,
      skipped: [...ran.skipped, ...omitted.map((file) => `all of ${file}: only in a full run`)],
    };
    for (const name of counts.skipped) console.log(`skipped: ${name}`);
    // Failures come last, because some CI services keep only the end of the output.
    for (const { name, assertionResults } of report.testResults.filter(({ status }) => status === 'failed')) {
      const tests = assertionResults
        .filter(({ status }) => status === 'failed')
        .map(
          ({ fullName, failureMessages = [] }) => `${fullName} (${failureMessages[0]?.split('\n')[0]?.slice(0, 300)})`,
        );
      console.log(`failed: ${relative(process.cwd(), name)}: ${tests.join('; ')}`);
    }
    return counts;
  } finally {
    await rm(folder, { recursive: true });
  }
}

if (import.meta.main) {
  const [mode = 'quick', ...args] = process.argv.slice(2);
  // The quick tests leave out the same variants as CI.
  if (mode === 'quick') process.env.COPYSET_LONG_SHARE ??= '2%';
  if (mode === 'quick' && args.length === 0) process.env.COPYSET_QUICK_TESTS = 'true';
  if (mode === 'release') {
    process.env.COPYSET_RELEASE ??= join(root, 'dist');
    if (args.length === 0) args.push(...releaseTests.map((name) => `test/project/deploy/${name}`));
  }
  const checks = mode !== 'long' && args.length === 0 ? await runChecks() : { passed: 0, failed: 0 };
  const tests = await runVitest(mode, args);
  const failed = checks.failed + tests.failed;
  console.log(`${checks.passed + tests.passed} passed, ${failed} failed, ${tests.skipped.length} skipped`);
  process.exitCode = failed === 0 && (mode !== 'release' || tests.skipped.length === 0) ? 0 : 1;
}
