/**
 * Measures how long the main thread works without running timers, such as the one that renews the lease. It counts
 * CPU time, so a busy machine does not lengthen a step, as it would with Node's `monitorEventLoopDelay`.
 */
import { channel } from 'node:diagnostics_channel';
import { systemClock } from '../../base/clock.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';

/** A measurement can exceed the real step by this time. */
const everyMs = 50;
const longStepSeconds = 1;

/** Each new maximum is also published, in seconds, on the diagnostics channel `copyset.longest-step`. */
export function meterSteps(metrics: Metrics): Disposable {
  const longest = metrics.gauge('copyset_longest_step_seconds', 'Most CPU time that the main thread used in one step.');
  const longSteps = metrics.counter('copyset_long_steps_total', 'Steps that held the main thread for over a second.');
  longest.set(0);
  longSteps.add(0);
  let longestSeconds = 0;
  let usedSeconds = threadSeconds();
  const measure = () => {
    cancel = systemClock.timer(everyMs, measure);
    const seconds = threadSeconds() - usedSeconds;
    usedSeconds += seconds;
    if (seconds > longStepSeconds) longSteps.add();
    if (seconds <= longestSeconds) return;
    longestSeconds = seconds;
    longest.set(seconds);
    channel('copyset.longest-step').publish(seconds);
  };
  let cancel = systemClock.timer(everyMs, measure);
  return { [Symbol.dispose]: () => cancel() };
}

function threadSeconds(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1e6;
}
