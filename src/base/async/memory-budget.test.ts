import { expect, test } from 'vitest';
import { systemClock } from '../clock.ts';
import { MemoryBudget, type MemoryBudgetOptions } from './memory-budget.ts';

/** A clock that only `move` advances. */
class StandingClock {
  #nowMs = 0;
  readonly wallMs = () => this.#nowMs;
  readonly monotonicMs = () => this.#nowMs;
  readonly sleep = (_: number, options?: { readonly signal?: AbortSignal | undefined }) =>
    systemClock.sleep(60_000, options);
  readonly timer = (_: number, act: () => void) => systemClock.timer(60_000, act);

  move(ms: number): void {
    this.#nowMs += ms;
  }
}

const clock = new StandingClock();
const budget = (more: Partial<MemoryBudgetOptions> = {}) =>
  new MemoryBudget({
    capacityBytes: 100,
    smallBytes: 5,
    reservedForSmallBytes: 10,
    reservedForLargeBytes: 40,
    clock,
    maxWaitMs: 1_000,
    ...more,
  });

test('a released permit goes to the next request, once', async () => {
  const memory = budget();
  const first = await memory.acquire(90);
  const second = memory.acquire(60);
  expect([memory.inUse, memory.waiting]).toEqual([90, 1]);
  first.release();
  first.release();
  using _ = await second;
  expect([memory.inUse, memory.waiting]).toEqual([60, 0]);
});

test('a request that can never fit is rejected at once', async () => {
  await expect(budget().acquire(91)).rejects.toMatchObject({ code: 'request.too_large' });
  await expect(budget().acquireMore(91)).rejects.toMatchObject({ code: 'request.too_large' });
});

test('with a slow queue, new requests are rejected at once and admitted ones wait', async () => {
  const memory = budget();
  const first = await memory.acquire(90);
  const second = memory.acquire(90);
  clock.move(900);
  first.release();
  const held = await second; // 10 ms per byte
  const third = memory.acquire(90);
  await expect(memory.acquire(30)).rejects.toMatchObject({ code: 'busy' });
  const onward = memory.acquireMore(30);
  expect(memory.waiting).toBe(2);
  held.release();
  (await third).release();
  (await onward).release();
  expect([memory.inUse, memory.waiting]).toEqual([0, 0]);
});

test('while the rate is unknown, at most four times the capacity is queued', async () => {
  const memory = budget();
  using _ = await memory.acquire(90);
  const end = new AbortController();
  const queued = Array.from({ length: 5 }, () => memory.acquire(80, end));
  await expect(memory.acquire(20)).rejects.toMatchObject({ code: 'busy' });
  expect(memory.waiting).toBe(5);
  end.abort();
  await Promise.allSettled(queued);
});

test('new requests are rejected while the first in the queue has waited too long', async () => {
  const memory = budget();
  using _ = await memory.acquire(90);
  void memory.acquireMore(6);
  clock.move(1_001);
  await expect(memory.acquire(6)).rejects.toMatchObject({ code: 'busy' });
});

test('a new request is rejected after its maximum wait', async () => {
  const memory = budget({ clock: systemClock, maxWaitMs: 10 });
  using _ = await memory.acquire(90);
  await expect(memory.acquire(90)).rejects.toMatchObject({ code: 'busy' });
  expect(memory.waiting).toBe(0);
});

test('an aborted request lets the next one proceed and holds nothing', async () => {
  const memory = budget();
  using _ = await memory.acquire(60);
  const aborted = new AbortController();
  const large = memory.acquire(50, aborted);
  const next = memory.acquire(20);
  aborted.abort();
  await expect(large).rejects.toMatchObject({ code: 'request.aborted' });
  using __ = await next;
  expect([memory.inUse, memory.waiting]).toEqual([80, 0]);
  await expect(memory.acquireMore(1, aborted)).rejects.toMatchObject({ code: 'request.aborted' });
});

test('a request that is aborted while it is granted holds nothing', async () => {
  const memory = budget();
  const held = await memory.acquire(60);
  const aborted = new AbortController();
  const waits = memory.acquire(60, aborted);
  aborted.abort();
  held.release();
  await expect(waits).rejects.toMatchObject({ code: 'request.aborted' });
  expect(memory.inUse).toBe(0);
});

test('tryAcquire succeeds at once or not at all, and never overtakes a waiting request', async () => {
  const memory = budget();
  const first = memory.tryAcquire(60);
  expect([first === undefined, memory.tryAcquire(60), memory.tryAcquire(1000), memory.inUse]).toEqual([
    false,
    undefined,
    undefined,
    60,
  ]);
  const waiting = memory.acquireMore(50);
  expect(memory.tryAcquire(10)).toBeUndefined(); // another request waits for it
  first?.release();
  (await waiting).release();
  expect([memory.inUse, memory.waiting]).toEqual([0, 0]);
});

test('the time that a request has waited to start counts against its wait for memory', async () => {
  const memory = budget({ clock: systemClock });
  using _ = await memory.acquire(90);
  const late = memory.forRequester({ key: 'a', team: 'a', address: '::1', waitedMs: 999 });
  await expect(late.acquire(90)).rejects.toThrow('within 1 ms');
});

test('with a limit on the waiters of a team, a burst is refused only beyond that limit', async () => {
  const memory = budget({ maxWaitersOfTeam: 20 });
  const first = await memory.acquire(90);
  const use = async (team: string, address = '::1') =>
    (await memory.forRequester({ key: team, team, address }).acquire(90)).release();
  const waiting = [...Array.from({ length: 20 }, () => use('busy')), use('other')];
  await expect(use('busy', '::2')).rejects.toMatchObject({ code: 'busy' });
  first.release();
  await Promise.all(waiting);
});
