import { expect, test } from 'vitest';
import { systemClock } from '../clock.ts';
import type { CallOptions } from './abort.ts';
import { MemoryBudget } from './memory-budget.ts';
import { acquireMemory, newTransferPermits } from './transfer-permits.ts';

const limits = { capacityBytes: 100, minBytes: 10, timeoutMs: { client: 1000, disks: 9000, network: 10 } };

/** A clock whose timers run when the test calls `act`. */
function setUp() {
  const timers: { readonly ms: number; act: () => void }[] = [];
  const timer = (ms: number, act: () => void) => {
    const started = { ms, act };
    timers.push(started);
    return () => {
      started.act = () => undefined;
    };
  };
  const permits = newTransferPermits(limits, { ...systemClock, timer });
  const take = (bytes: number, options?: CallOptions) =>
    permits.take(bytes, { signal: options?.signal, waitsFor: 'client' });
  return { take, timers, permits };
}

async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  let settled = false;
  promise.then(
    () => {
      settled = true;
    },
    () => undefined,
  );
  for (let passed = 0; passed < 10; passed++) await Promise.resolve();
  return settled;
}

test('a transfer that does not fit waits until a permit is released, in order', async () => {
  const { take } = setUp();
  const first = await take(60);
  const second = take(60);
  const third = take(40);
  expect([await isSettled(second), await isSettled(third)]).toEqual([false, false]);
  first.release();
  first.release();
  expect([await isSettled(second), await isSettled(third)]).toEqual([true, true]);
  expect(await isSettled(take(10))).toBe(false);
});

test('a short transfer needs no permit; one above the capacity runs alone', async () => {
  const { take } = setUp();
  const all = await take(1_000_000);
  expect(await isSettled(take(9))).toBe(true);
  const next = take(10);
  expect(await isSettled(next)).toBe(false);
  all.release();
  expect(await isSettled(next)).toBe(true);
});

test('a slow transfer loses its permit after the timeout, once', async () => {
  const { take, timers } = setUp();
  const slow = await take(100);
  const next = take(100);
  timers[0]?.act();
  expect(await isSettled(next)).toBe(true);
  slow.release();
  expect(await isSettled(take(100))).toBe(false);
});

test('a new wait reason restarts the timeout', async () => {
  const { take, timers } = setUp();
  const one = await take(100);
  one.waitFor('disks');
  expect(timers.map(({ ms }) => ms)).toEqual([limits.timeoutMs.client, limits.timeoutMs.disks]);
  const next = take(100);
  timers[0]?.act(); // the timeout of the first wait
  expect(await isSettled(next)).toBe(false);
  timers[1]?.act();
  expect(await isSettled(next)).toBe(true);
});

test('an aborted waiter is skipped', async () => {
  const { take } = setUp();
  const first = await take(100);
  const aborted = new AbortController();
  const rejected = take(100, aborted);
  const next = take(100);
  aborted.abort();
  await expect(rejected).rejects.toMatchObject({ code: 'request.aborted' });
  first.release();
  expect(await isSettled(next)).toBe(true);
});

test('a team with few transfers does not wait behind the queue of another team', async () => {
  const clock = { ...systemClock, timer: () => () => undefined };
  const shares = { capacityBytes: 10_000, smallBytes: 0, reservedForSmallBytes: 0, reservedForLargeBytes: 0 };
  const [budget, permits] = [new MemoryBudget({ ...shares, clock, maxWaitMs: 0 }), newTransferPermits(limits, clock)];
  const take = (team: string, key: string) => {
    const memory = budget.forRequester({ team, key, address: '::1' });
    return acquireMemory({ memory, permits }, 50, { waitsFor: 'client', isFirst: true });
  };
  const first = await take('busy', 'a');
  await take('busy', 'b');
  const [third, other] = [take('busy', 'c'), take('other', 'd')];
  first.release();
  expect([await isSettled(third), await isSettled(other)]).toEqual([false, true]);
});

test('while teams compete, a permit survives one late timer, and a lost one counts again at the disks', async () => {
  const { permits, timers } = setUp();
  const take = (team: string, bytes = 100) => permits.take(bytes, { team, waitsFor: 'client' });
  (await take('other')).release();
  const slow = await take('busy');
  const next = take('busy');
  timers.at(-1)?.act();
  expect(await isSettled(next)).toBe(false);
  while (!(await isSettled(next))) timers.at(-1)?.act();
  (await next).release();
  slow.waitFor('disks');
  const last = take('busy');
  (await take('other', 50)).release();
  expect(await isSettled(last)).toBe(false);
  slow.release();
  expect(await isSettled(last)).toBe(true);
});

test('a team gets half of the capacity after another one has had a permit, and all of it later', async () => {
  const { permits } = setUp();
  const take = (team: string) => permits.take(50, { team, waitsFor: 'disks' });
  const runsTwo = async () => {
    const first = await take('busy');
    const second = take('busy');
    const isRunning = await isSettled(second);
    first.release();
    (await second).release();
    return isRunning;
  };
  (await take('other')).release();
  for (let round = 0; round < 8; round++) expect(await runsTwo()).toBe(false);
  expect(await runsTwo()).toBe(true);
});
