/**
 * Vitest loads this file before each system test. The runner repeats a file that has timed out, so a timeout must not
 * hide a wrong answer, and must not leave processes running.
 */
import { spawnSync } from 'node:child_process';
import { aroundAll, beforeEach, chai } from 'vitest';
import { maxStepSeconds, recordSteps } from './longest-step.ts';

type Matcher = (this: object, ...args: unknown[]) => unknown;

/** These assertions have failed during the current test. A poll repeats its assertion, and leaves when it passes. */
const failedAssertions = new Map<object, unknown>();

const matchers = chai.Assertion.prototype as unknown as Record<string, Matcher>;
for (const name of Object.getOwnPropertyNames(matchers).filter((each) => /^to[A-Z](?!.*Snapshot)/.test(each))) {
  const matcher = matchers[name] as Matcher;
  matchers[name] = function (...args) {
    failedAssertions.delete(this);
    try {
      return matcher.apply(this, args);
    } catch (error) {
      failedAssertions.set(this, error);
      throw error;
    }
  };
}

// Vitest reports only the timeout if a poll outlasts its test, or if the clean-up after a failed assertion hangs.
beforeEach(({ onTestFailed, signal }) => {
  failedAssertions.clear();
  onTestFailed(() => {
    if (!signal.aborted || failedAssertions.size === 0) return;
    const cause = [...failedAssertions.values()].at(-1);
    throw new Error('An assertion failed before the timeout, possibly in a wait that succeeded later.', { cause });
  });
});

// A test that times out never reaches its own clean-up.
aroundAll(async (runFile) => {
  try {
    await runFile();
  } finally {
    const leftOver = descendantsOf(String(process.pid));
    if (leftOver.length > 0) spawnSync('kill', ['-KILL', ...leftOver]);
  }
});

/* oxlint-disable no-empty-pattern */
// biome-ignore lint/correctness/noEmptyPattern: Vitest requires a pattern here, to see which fixtures are used.
aroundAll(async (runFile, {}, file) => {
  using steps = recordSteps();
  await runFile();
  const seconds = steps.longestSeconds();
  file.meta.longestStepSeconds = seconds;
  if (seconds > maxStepSeconds)
    throw new Error(
      `A server held its main thread for ${seconds.toFixed(1)} s of CPU time. Divide that work into steps.`,
    );
});

function descendantsOf(pid: string): string[] {
  const { stdout, error } = spawnSync('pgrep', ['-P', pid], { encoding: 'utf8' });
  if (error !== undefined) return [];
  return (stdout.match(/\d+/g) ?? []).flatMap((child) => [child, ...descendantsOf(child)]);
}
