/** Ends the process although work is pending that cannot be canceled. */
import { ifStillRunningAfter } from '../../base/clock.ts';

const graceMs = 3_000;

/**
 * Call this when the program has ended. Some work cannot be canceled, and would keep a stopped server's process alive:
 * a write to a full pipe, or gRPC's attempt to connect to an address that has vanished, which takes two minutes. Other
 * commands, which do not handle SIGTERM, keep waiting, for example for a pager.
 */
export function exitSoon(): void {
  if (process.listenerCount('SIGTERM') === 0) return;
  ifStillRunningAfter(graceMs, () => {
    // The exit waits for calls to a hanging disk, so another signal must be able to end it.
    process.removeAllListeners('SIGTERM').removeAllListeners('SIGINT');
    process.exit();
  });
}
