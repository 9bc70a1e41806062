/** Runs test files with Vitest, and repeats the system tests that have only timed out. */
import { type SerializedError, startVitest, type TestModule } from 'vitest/node';
import { root } from '../process.ts';
import { QuietReporter } from './quiet-reporter.ts';
import { isSystemTest } from './selection.ts';

type Failure = { readonly description: string; readonly isTimeout: boolean };

export type FileResult = {
  /** The path is relative to the project. */
  readonly path: string;
  /** The duration includes the loading of the file. */
  readonly durationMs: number;
  /** The most CPU time for which a server held its main thread. It is 0 if no step reached a tenth of a second. */
  readonly longestStepSeconds: number;
  readonly passed: number;
  readonly failures: readonly Failure[];
  /** Each entry has the name of a test and the reason. */
  readonly skipped: readonly string[];
  /** The file timed out, and passed when it was repeated. */
  readonly isFlaky?: boolean;
};

export type RunResult = {
  readonly files: readonly FileResult[];
  /** These errors belong to no test. Examples are an unhandled rejection and the crash of a worker. */
  readonly errors: readonly string[];
};

export type RunOptions = {
  /** Only the tests whose names match this regular expression run. */
  readonly name?: string;
  /** These reporters of Vitest replace the quiet one. */
  readonly reporter?: readonly string[];
};

/**
 * Vitest reports these errors when a test or a hook exceeds its time limit. An `expect.poll` that
 * expires is not a timeout: it has seen a wrong value, which may mean that data is lost.
 */
const timeoutErrors = ['TestTimeoutError', 'HookTimeoutError'];

/** Runs the files. Afterwards, each system test whose failures were all timeouts runs once more, alone. */
export async function runFiles(paths: readonly string[], options: RunOptions): Promise<RunResult> {
  const first = await runOnce(paths, options);
  const files = first.files.filter((file) => !mayRepeat(file));
  const errors = [...first.errors];
  for (const file of first.files.filter(mayRepeat)) {
    console.log(`${file.path} timed out, so it runs once more, alone.`);
    const second = await runOnce([file.path], options);
    const [again = file] = second.files;
    errors.push(...second.errors);
    if (again.failures.length > 0) files.push(again);
    // A test that is skipped the second time has not passed.
    else if (second.errors.length > 0 || again.skipped.some((test) => !file.skipped.includes(test))) files.push(file);
    else files.push({ ...again, isFlaky: true });
  }
  return { files, errors };
}

function mayRepeat({ path, failures }: FileResult): boolean {
  return isSystemTest(path) && failures.length > 0 && failures.every(({ isTimeout }) => isTimeout);
}

async function runOnce(paths: readonly string[], { name, reporter }: RunOptions): Promise<RunResult> {
  const vitest = await startVitest(
    paths.map((path) => root + path),
    {
      root,
      run: true,
      reporters: reporter === undefined ? [new QuietReporter()] : [...reporter],
      ...(name !== undefined && { testNamePattern: name }),
    },
  );
  const finished = vitest.state.getTestModules().filter((module) => !['queued', 'pending'].includes(module.state()));
  const files = finished.map((module) => resultOf(module, new RegExp(name ?? '')));
  const unfinished = paths.filter((path) => !files.some((file) => file.path === path));
  const unhandled = vitest.state.getUnhandledErrors() as SerializedError[];
  return { files, errors: [...unhandled.map(firstLine), ...unfinished.map((path) => `${path} did not finish`)] };
}

function resultOf(module: TestModule, wantedNames: RegExp): FileResult {
  const failures: Failure[] = [];
  for (const suite of [module, ...module.children.allSuites()])
    if (suite.errors().length > 0) failures.push(failureOf('outside of the tests', suite.errors()));
  let passed = 0;
  const skipped: string[] = [];
  for (const test of module.children.allTests()) {
    const result = test.result();
    if (result.state === 'passed') passed++;
    else if (result.state !== 'skipped') failures.push(failureOf(test.fullName, result.errors ?? []));
    else if (wantedNames.test(test.fullName)) skipped.push([test.fullName, result.note].filter(Boolean).join(': '));
  }
  const { collectDuration, duration } = module.diagnostic();
  const { longestStepSeconds = 0 } = module.meta();
  return {
    path: module.relativeModuleId,
    durationMs: collectDuration + duration,
    longestStepSeconds,
    passed,
    failures,
    skipped,
  };
}

function failureOf(subject: string, errors: readonly SerializedError[]): Failure {
  return {
    description: `${subject} (${errors.map(firstLine).join('; ')})`,
    isTimeout: errors.length > 0 && errors.every(({ name = '' }) => timeoutErrors.includes(name)),
  };
}

function firstLine({ message }: SerializedError): string {
  return String(message).replace(/\n.*/s, '').slice(0, 300);
}
