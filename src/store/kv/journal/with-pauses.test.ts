import { expect, test } from 'vitest';
import type { CallOptions } from '../../../base/async/abort.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { withPauses } from './maintain.ts';

/** Batches that take `batchMs` each, and the pauses between them. */
function working(batchMs: number) {
  let nowMs = 0;
  const rests: number[] = [];
  const clock: Clock = { ...systemClock, monotonicMs: () => nowMs, sleep: async (ms) => void rests.push(ms) };
  async function* batches() {
    for (let batch = 0; batch < 10; batch++) {
      yield batch;
      nowMs += batchMs;
    }
  }
  return { rests, clock, batches: batches() };
}

async function all(work: AsyncIterable<number>): Promise<number[]> {
  const seen: number[] = [];
  for await (const batch of work) seen.push(batch);
  return seen;
}

test.each([
  [0, []],
  [1, [8, 8]],
  [10, Array.from({ length: 9 }, () => 20)],
  [1000, Array.from({ length: 9 }, () => 40)],
])('yields all batches of %d ms with pauses of %j ms between them', async (batchMs, rests) => {
  const work = working(batchMs);
  expect(await all(withPauses(work.batches, work.clock, { isUrgent: () => false }))).toEqual([
    0, 1, 2, 3, 4, 5, 6, 7, 8, 9,
  ]);
  expect(work.rests).toEqual(rests);
});

test('does not pause when it is urgent', async () => {
  const work = working(10);
  await all(withPauses(work.batches, work.clock, { isUrgent: () => work.rests.length === 2 }));
  expect(work.rests).toEqual([20, 20]);
});

test('an abort ends a pause', async () => {
  const work = working(10);
  const clock = { ...work.clock, sleep: (ms: number, options?: CallOptions) => systemClock.sleep(ms, options) };
  await expect(
    all(withPauses(work.batches, clock, { signal: AbortSignal.abort(), isUrgent: () => false })),
  ).rejects.toMatchObject({
    code: 'request.aborted',
  });
});
