/** Leaves variants of other tests to full runs, so that CI stays within its time. See tools/long-share.ts. */
import { test } from 'vitest';
import { isFullRun } from '../../tools/long-share.ts';

/** Works like `test` in a full run. Otherwise the test is skipped, and its name says why. */
export function fullRunTest(name: string, body: () => unknown, timeoutMs?: number): void {
  if (isFullRun) test(name, body, timeoutMs);
  else test.skip(`${name}, skipped: only in a full run`);
}

/** Returns the variants to test: those of `always`, and in a full run the others, too. */
export function variants<const T, const U>(always: readonly T[], others: readonly U[]): readonly (T | U)[] {
  return isFullRun ? [...always, ...others] : always;
}
