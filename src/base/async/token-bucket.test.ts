import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { deadline } from '../clock.ts';
import { KiB, MiB } from '../units.ts';
import { TokenBucket } from './token-bucket.ts';

function emptyBucket(perSecond: number) {
  const time = new SimTime();
  const clock = time.clock();
  const bucket = new TokenBucket(clock);
  bucket.setRate(perSecond);
  bucket.charge(perSecond);
  const run = <T>(length: number, caller: (index: number) => Promise<T>) =>
    time.run(Promise.all(Array.from({ length }, (_, index) => caller(index))), 3_600_000, 'the callers');
  return { time, clock, bucket, run };
}

test('a pause saves up for one second, and then the rate holds', async () => {
  const { time, clock, bucket, run } = emptyBucket(50);
  await run(1, () => clock.sleep(60_000));
  const taken = await run(550, () => bucket.take(1, {}));
  expect(taken[49]?.waitedMs).toBe(0);
  expect(time.nowMs / 1000).toBeCloseTo(70, 0);
});

test('callers that give up cost nothing, so an overloaded bucket keeps its rate', async () => {
  const { clock, bucket, run } = emptyBucket(10);
  const served = await run(1000, async (index) => {
    await clock.sleep(10 * index);
    using limit = deadline(clock, 1000, 'the wait');
    return await bucket.take(1, limit).catch(() => undefined);
  });
  expect(served.filter(Boolean).length / 110).toBeCloseTo(1, 1);
});

test('each of 4,000 transfers gets a slice long before its client times out', async () => {
  const { time, bucket, run } = emptyBucket(MiB);
  await run(4000, () => bucket.takeSlice(8 * MiB, {}));
  expect(time.nowMs).toBeLessThan(10_000);
});

test('whole amounts, short transfers and long ones do not wait in one queue', async () => {
  const { bucket, run } = emptyBucket(MiB);
  const taken = await run(102, (index) => {
    if (index < 50) return bucket.take(64 * KiB, {});
    return bucket.takeSlice(index < 101 ? MiB : 100, {});
  });
  expect(taken[49]?.waitedMs).toBeGreaterThan(3000);
  expect(taken[51]?.waitedMs).toBeLessThan(200);
  expect(taken[101]?.waitedMs).toBeLessThan(200);
});

test.each([1000, undefined])('the new rate %s applies to a caller that waits', async (rate) => {
  const { time, clock, bucket, run } = emptyBucket(1);
  bucket.charge(100);
  clock.timer(1000, () => bucket.setRate(rate));
  await run(1, () => bucket.take(1, {}));
  expect(time.nowMs / 1000).toBeCloseTo(1, 0);
});

test('a long transfer gets half of the rate beside large whole amounts', async () => {
  const { time, bucket, run } = emptyBucket(MiB);
  let left = 8 * MiB;
  await run(2, async (index) => {
    while (left > 0) {
      const { amount } = await (index === 0 ? bucket.takeSlice(Math.min(left, MiB), {}) : bucket.take(MiB, {}));
      if (index === 0) left -= amount;
    }
  });
  expect(time.nowMs).toBeLessThan(20_000);
});

test('a lower rate does not stall the transfers that have used up the old one', async () => {
  const { time, clock, bucket, run } = emptyBucket(1024 * MiB);
  clock.timer(100, () => bucket.setRate(MiB));
  const longestWaits = await run(4, async () => {
    let longestMs = 0;
    while (time.nowMs < 1000) longestMs = Math.max(longestMs, (await bucket.takeSlice(4 * MiB, {})).waitedMs);
    return longestMs;
  });
  expect(Math.max(...longestWaits)).toBeLessThan(1000);
});

test('a lower rate does not lengthen the wait for what was charged before', async () => {
  const { time, bucket, run } = emptyBucket(100);
  bucket.charge(500);
  bucket.setRate(10);
  await run(1, () => bucket.take(1, {}));
  expect(time.nowMs / 1000).toBeCloseTo(5, 0);
});
