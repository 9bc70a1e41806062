import { getEventListeners } from 'node:events';
import { expect, test } from 'vitest';
import { SimTime } from '../../test/support/sim-clock.ts';
import { type Clock, deadline, idleDeadline, settlesWithin, systemClock } from './clock.ts';

/** The timer runs when the test calls `tick`. */
function stoppedClock(): Clock & { tick(): void } {
  let tick: () => void = () => undefined;
  const timer: Clock['timer'] = (_, act) => {
    tick = act;
    return () => undefined;
  };
  return { ...systemClock, timer, tick: () => tick() };
}

test('monotonic time never decreases; wall time is the system time', () => {
  const before = systemClock.monotonicMs();
  expect(systemClock.monotonicMs()).toBeGreaterThanOrEqual(before);
  expect(Math.abs(systemClock.wallMs() - Date.now())).toBeLessThan(1000);
});

test('sleep ends at once when it is aborted', async () => {
  await systemClock.sleep(1);
  const controller = new AbortController();
  const slept = systemClock.sleep(60_000, { signal: controller.signal });
  controller.abort();
  await expect(slept).rejects.toMatchObject({ code: 'request.aborted' });
});

test('a deadline aborts with a timeout that names the work', () => {
  const clock = stoppedClock();
  using limit = deadline(clock, 5, 'the put');
  expect(limit.signal.aborted).toBe(false);
  clock.tick();
  expect(limit.signal.reason).toMatchObject({ code: 'timeout', message: 'the put did not finish within 5 ms' });
});

test('a disposed deadline never aborts and holds no timer', async () => {
  const timers = () => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
  const before = timers();
  const limit = deadline(systemClock, 60_000, 'the put');
  expect(timers()).toBe(before + 1);
  limit[Symbol.dispose]();
  await new Promise((resolve) => setImmediate(resolve));
  expect([limit.signal.aborted, timers()]).toEqual([false, before]);
});

test('tells whether work settles in time', async () => {
  const { signal } = new AbortController();
  expect(await settlesWithin(Promise.reject(new Error('failed')), 60_000, { clock: systemClock, signal })).toBe(true);
  const clock = stoppedClock();
  const endless = new Promise(() => undefined);
  const isSettled = settlesWithin(endless, 5, { clock, signal });
  clock.tick();
  expect(await isSettled).toBe(false);
  await expect(settlesWithin(endless, 5, { clock, signal: AbortSignal.abort() })).rejects.toMatchObject({
    code: 'request.aborted',
  });
  expect(getEventListeners(signal, 'abort')).toEqual([]);
});

test('a deadline aborts with its parent signal', () => {
  const parent = new AbortController();
  using limit = deadline(systemClock, 60_000, 'the put', parent);
  parent.abort('over');
  expect(limit.signal.reason).toBe('over');
});

test('a finished sleep leaves no listener; an aborted signal ends it at once', async () => {
  const { signal } = new AbortController();
  await systemClock.sleep(1, { signal });
  expect(getEventListeners(signal, 'abort')).toEqual([]);
  await expect(systemClock.sleep(60_000, { signal: AbortSignal.abort() })).rejects.toMatchObject({
    code: 'request.aborted',
  });
});

test('an idle deadline passes only when it is no longer renewed', async () => {
  const time = new SimTime();
  const clock = time.clock();
  using limit = idleDeadline(clock, 100, 'reading');
  const isOverAfter = (ms: number) =>
    time.run(
      clock.sleep(ms).then(() => limit.signal.aborted),
      10_000,
      'the pause',
    );
  for (let step = 0; step < 3; step++) {
    expect(await isOverAfter(90)).toBe(false);
    limit.renew();
  }
  expect(await isOverAfter(110)).toBe(true);
});
