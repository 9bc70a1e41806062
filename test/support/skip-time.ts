/** Lets time pass at once for the servers in this process. It needs a test file with its own process. */
import { onTestFinished } from 'vitest';

/**
 * Moves the wall clock and the monotonic clock ahead, as if the process had been paused. Timers do not fire early. The
 * wall clock returns to the real time when the test ends.
 */
export function skipTime(ms: number): void {
  const [realWall, monotonic] = [Date.now, performance.now.bind(performance)];
  Date.now = () => realWall() + ms;
  performance.now = () => monotonic() + ms;
  onTestFinished(() => {
    Date.now = realWall;
  });
}
