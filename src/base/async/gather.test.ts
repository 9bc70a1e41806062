import { expect, test } from 'vitest';
import { gatherWhileBusy, startTogether } from './gather.ts';

const busy = Array.from({ length: 20 }, () => 1);

test.each([
  { when: 'at once for a single write', writes: 1, iterationsMs: busy, iterations: 1 },
  { when: 'at once if it is large', writes: 100, iterationsMs: busy, iterations: 1 },
  { when: 'when the event loop is idle', writes: 2, iterationsMs: [1, 1, 0.01, 1], iterations: 3 },
  { when: 'after 5 ms if the event loop stays busy', writes: 2, iterationsMs: busy, iterations: 5 },
])('a group starts $when', async ({ writes, iterationsMs, iterations }) => {
  let readings = 0;
  const monotonicMs = () => iterationsMs.slice(0, readings++).reduce((sum, ms) => sum + ms, 0);
  await gatherWhileBusy({ monotonicMs })(() => writes);
  expect(readings - 1).toBe(iterations);
});

test('callers start together, at once if there are enough and otherwise after this iteration', async () => {
  const wait = startTogether(3);
  let started = 0;
  const callers = Array.from({ length: 5 }, () => wait().then(() => started++));
  await callers[2];
  expect(started).toBe(3);
  await callers[3];
  expect(started).toBe(5);
});
