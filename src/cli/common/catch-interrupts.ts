/** Lets a command clean up when it is interrupted. */
import { systemClock } from '../../base/clock.ts';
import { exitCodes } from '../../clients/terminal/command.ts';

/** Signals within this time count as one, because npm forwards a Ctrl-C that the command has already received. */
const echoMs = 1_000;

/**
 * The first of these signals calls `onFirst`, so that a command can clean up. A later one ends the process as usual.
 */
export function catchInterrupts(names: readonly NodeJS.Signals[], onFirst: () => void): Disposable {
  let cancelTimer: (() => void) | undefined;
  const release = () => {
    for (const name of names) process.off(name, interrupt);
  };
  const interrupt = () => {
    if (cancelTimer !== undefined) return;
    cancelTimer = systemClock.timer(echoMs, release);
    onFirst();
  };
  for (const name of names) process.on(name, interrupt);
  return {
    [Symbol.dispose]: () => {
      cancelTimer?.();
      release();
    },
  };
}

/**
 * Returns an AbortSignal that aborts at the first SIGTERM or SIGINT, so that the server can stop cleanly. A second such
 * signal, at least `echoMs` later, ends the process immediately.
 */
export function stopSignal(): AbortSignal {
  const stop = new AbortController();
  let firstMs: number | undefined;
  const onSignal = (signal: NodeJS.Signals) => {
    firstMs ??= systemClock.monotonicMs();
    stop.abort();
    if (systemClock.monotonicMs() - firstMs < echoMs) return;
    process.removeAllListeners(signal);
    process.kill(process.pid, signal);
    // The kernel ignores that signal for the first process of a container.
    if (process.pid === 1) process.exit(exitCodes.failed);
  };
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, onSignal);
  return stop.signal;
}
