import { expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { MetricRegistry } from '../../base/observe/metrics/registry.ts';
import { meterSteps } from './step-meter.ts';

/** Models a thread, whose timer can fire only between two steps. It begins after ten idle seconds. */
function idleThread() {
  const metrics = new MetricRegistry();
  const state = { nowMs: 0, usedMs: 0, wakeUps: 0, dueMs: 0, act: (): void => undefined };
  const timer = (ms: number, act: () => void) => {
    Object.assign(state, { dueMs: state.nowMs + ms, act });
    return () => undefined;
  };
  meterSteps(metrics, { ...systemClock, monotonicMs: () => state.nowMs, timer }, () => state.usedMs / 1_000);
  const pass = (ms: number) => {
    state.nowMs += ms;
    if (state.nowMs < state.dueMs) return;
    state.wakeUps += 1;
    state.act();
  };
  const work = (ms: number) => {
    state.usedMs += ms;
    pass(ms);
  };
  const idle = (ms: number) => {
    for (let left = ms; left > 0; left--) pass(1);
  };
  const read = (name: string) => Number(metrics.print().match(`\n${name} (.*)`)?.[1] ?? 0);
  idle(10_000);
  return { state, work, idle, read };
}

test('an idle thread is woken twice a second', () => {
  const { state, idle } = idleThread();
  const before = state.wakeUps;
  idle(10_000);
  expect(state.wakeUps - before).toBe(20);
});

test.each([0, 250, 499])('a long step counts if it begins %i ms into an idle pause', (ms) => {
  const { work, idle, read } = idleThread();
  idle(ms);
  work(1_010);
  expect(read('copyset_long_steps_total')).toBe(1);
  expect(read('copyset_longest_step_seconds')).toBeCloseTo(1.01);
});

test('short steps after an idle time do not add up, and the next step is measured closely', () => {
  const { work, read } = idleThread();
  for (let step = 0; step < 100; step++) work(10);
  expect(read('copyset_longest_step_seconds')).toBeCloseTo(0.05);
  work(200);
  expect(read('copyset_longest_step_seconds')).toBeCloseTo(0.2);
});
