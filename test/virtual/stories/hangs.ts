/** Fails a story that makes no progress, long before the real time limit of Vitest would. */
import { type RunnerTestCase, TestRunner } from 'vitest';
import { tester } from '../scheduler.ts';
import { watchForStalls } from '../watchdog.ts';

const patienceMs = 20 * 60_000;

/** Vitest calls this method of its runner instead of the function of a test. */
async function runTask(test: RunnerTestCase): Promise<void> {
  const stall = Promise.withResolvers<never>();
  using _watch = watchForStalls({ position: () => 0, patienceMs, report: stall.reject });
  // After an uncaught error, the test often waits for something that will never happen.
  tester.listeners.on('uncaughtException', stall.reject);
  try {
    await Promise.race([TestRunner.getTestFn(test)(), stall.promise]);
  } finally {
    tester.listeners.off('uncaughtException', stall.reject);
  }
}

export function failHangingStories(): void {
  Object.assign(TestRunner.prototype, { runTask });
}
