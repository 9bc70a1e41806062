/**
 * `npm test` and the other test runs, which CONTRIBUTING.md describes. The last line of the output is for scripts:
 * `N passed, N failed, N skipped`. Each static check counts as one test.
 */
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { type CheckCounts, runChecks } from '../check.ts';
import { root } from '../process.ts';
import { type RunOptions, type RunResult, runFiles } from './run-files.ts';
import { findTestFiles, isInShard, type Run, type Shard, selectFiles } from './selection.ts';

type Options = RunOptions & { readonly shard?: Shard; readonly list?: boolean };

async function runTests(run: Run, filters: readonly string[], options: Options): Promise<boolean> {
  const { shard } = options;
  const relativeFilters = filters.map((filter) => filter.replace(root, '').replace(/^\.\//, ''));
  const selected = selectFiles(findTestFiles(), run, relativeFilters);
  const paths = selected.filter((path) => shard === undefined || isInShard(path, shard));
  if (paths.length === 0) throw new Error('The shard has none of these files. Choose another one.');
  if (options.list) {
    console.log(paths.join('\n'));
    return true;
  }

  process.env.TEST_SIZE = run === 'long' ? 'full' : 'sample';
  // A green run should predict the next one, so only the longer runs let property tests draw new inputs.
  if (run === 'quick' || run === 'ci') process.env.TEST_PROPERTY_SEED ??= '1';
  else {
    process.env.TEST_PROPERTY_SEED ??= String(randomInt(2 ** 31));
    console.log(`This run uses TEST_PROPERTY_SEED=${process.env.TEST_PROPERTY_SEED}.`);
  }
  if (run === 'release') process.env.COPYSET_RELEASE ??= join(root, 'dist');

  const checks = run === 'ci' && filters.length === 0 ? await runChecks() : { passed: 0, failed: 0 };
  const { passed, failed, skipped } = printSummary(await runFiles(paths, options), checks);
  if (passed + failed + skipped === 0) throw new Error(`No test has a name that matches "${options.name}".`);
  return failed === 0 && (run !== 'release' || skipped === 0);
}

function printSummary({ files, errors }: RunResult, checks: CheckCounts): CheckCounts & { readonly skipped: number } {
  console.log('The slowest files:');
  for (const { path, durationMs } of files.toSorted((a, b) => b.durationMs - a.durationMs).slice(0, 10))
    console.log(`${(durationMs / 1000).toFixed(1).padStart(7)} s  ${path}`);
  const byStep = files.filter((file) => file.longestStepSeconds > 0);
  byStep.sort((a, b) => b.longestStepSeconds - a.longestStepSeconds);
  if (byStep.length > 0) console.log("The longest steps of a server's main thread, in CPU time:");
  for (const { path, longestStepSeconds } of byStep.slice(0, 5))
    console.log(`${longestStepSeconds.toFixed(2).padStart(7)} s  ${path}`);

  const skipped = files.flatMap((file) => file.skipped.map((test) => `${file.path}: ${test}`));
  const failures = files.flatMap((file) => file.failures.map(({ description }) => `${file.path}: ${description}`));
  for (const line of skipped) console.log(`skipped: ${line}`);
  for (const { path } of files.filter((file) => file.isFlaky)) console.log(`flaky: ${path}`);
  // Failures come last, because some CI services keep only the end of the output.
  for (const line of [...failures, ...errors]) console.log(`failed: ${line}`);

  const passed = files.reduce((sum, file) => sum + file.passed, checks.passed);
  const failed = checks.failed + failures.length + errors.length;
  console.log(`${passed} passed, ${failed} failed, ${skipped.length} skipped`);
  return { passed, failed, skipped: skipped.length };
}

function parseShard(text: string): Shard {
  const [number = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.slice(1).map(Number) ?? [];
  if (number < 1 || number > count) throw new InvalidArgumentError('Write it like 2/4, for the second of four shards.');
  return { number, count };
}

const [run, ...args] = process.argv.slice(2) as [Run, ...string[]];
const command = new Command(run === 'quick' ? 'npm test --' : `npm run test:${run} --`)
  .argument('[filter...]', 'run only the files whose paths contain one of these texts')
  .option('-t, --name <PATTERN>', 'run only the tests whose names match this regular expression')
  .option('--shard <N/COUNT>', 'run only one part of the files, such as 2/4', parseShard)
  .option('--list', 'print the files instead of running them')
  .option('--reporter <NAMES>', "use Vitest's reporters, such as verbose", (names) => names.split(','))
  .parse(args, { from: 'user' });
const hasPassed = await runTests(run, command.args, command.opts()).catch((error: Error) =>
  command.error(error.message),
);
// A process that a failed test has left behind may still hold a pipe open.
process.stdout.write('', () => process.exit(hasPassed ? 0 : 1));
