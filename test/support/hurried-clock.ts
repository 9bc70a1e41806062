/** The system clock, with timers that a test can fire early. Short time limits would expire on a busy machine. */
import { type Clock, systemClock } from '../../src/base/clock.ts';

export type HurriedClock = Clock & {
  /** Fires every timer of exactly this duration until `work` settles, and settles as `work` does. */
  expiring<T>(ms: number, work: Promise<T>): Promise<T>;
};

export function hurriedClock(): HurriedClock {
  const timers = new Set<{ readonly ms: number; readonly fire: () => void }>();
  return {
    ...systemClock,
    timer(ms, act) {
      const cancel = () => {
        timers.delete(timer);
        stop();
      };
      const fire = () => {
        cancel();
        act();
      };
      const timer = { ms, fire };
      const stop = systemClock.timer(ms, fire);
      timers.add(timer);
      return cancel;
    },
    expiring(ms, work) {
      const interval = setInterval(() => {
        for (const timer of [...timers]) if (timer.ms === ms) timer.fire();
      }, 20);
      return work.finally(() => clearInterval(interval));
    },
  };
}
