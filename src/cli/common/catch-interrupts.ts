import { systemClock } from '../../base/clock.ts';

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
