/**
 * Measures how long the main thread works without running timers, such as the one that renews the lease. It counts
 * CPU time, so a busy machine does not lengthen a step, as it would with Node's `monitorEventLoopDelay`.
 */
import { channel } from 'node:diagnostics_channel';
import { type Clock, systemClock } from '../../base/clock.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';

/**
 * A measurement can exceed the real step by its pause. An idle thread is measured less often, because its wake-ups
 * would cost more than all its work. A step that is shorter than that pause can then be missed.
 */
const pausesMs = { busy: 50, idle: 500 };
/**
 * The thread counts as idle after this many measurements in a row have found it using less than this share of a core.
 */
const idleness = { measurements: 10, share: 0.05 };
const longStepSeconds = 1;

/** Each new maximum is also published, in seconds, on the diagnostics channel `copyset.longest-step`. */
export function meterSteps(metrics: Metrics, clock: Clock = systemClock, cpuSeconds = threadSeconds): Disposable {
  const longest = metrics.gauge('copyset_longest_step_seconds', 'Most CPU time that the main thread used in one step.');
  const longSteps = metrics.counter('copyset_long_steps_total', 'Steps that held the main thread for over a second.');
  longest.set(0);
  longSteps.add(0);
  let longestSeconds = 0;
  let usedSeconds = cpuSeconds();
  let measuredAtMs = clock.monotonicMs();
  let quietMeasurements = 0;
  const isIdle = () => quietMeasurements >= idleness.measurements;
  const measure = () => {
    const [seconds, passedMs] = [cpuSeconds() - usedSeconds, clock.monotonicMs() - measuredAtMs];
    usedSeconds += seconds;
    measuredAtMs += passedMs;
    // A long pause that ends in time may have held many short steps.
    const isStep = !isIdle() || passedMs > pausesMs.idle + pausesMs.busy;
    quietMeasurements = 1000 * seconds < idleness.share * passedMs ? quietMeasurements + 1 : 0;
    cancel = clock.timer(isIdle() ? pausesMs.idle : pausesMs.busy, measure);
    if (!isStep) return;
    if (seconds > longStepSeconds) longSteps.add();
    if (seconds <= longestSeconds) return;
    longestSeconds = seconds;
    longest.set(seconds);
    channel('copyset.longest-step').publish(seconds);
  };
  let cancel = clock.timer(pausesMs.busy, measure);
  return { [Symbol.dispose]: () => cancel() };
}

function threadSeconds(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1e6;
}
