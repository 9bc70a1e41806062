import { expect, test } from 'vitest';
import { gatherWhileBusy, startTogether } from './gather.ts';

const busy = Array.from({ length: 20 }, () => 1);

test.each([
  { when: 'at once for a single write', writes: 1, turnsMs: busy, turns: 1 },
  { when: 'at once if it is large', writes: 100, turnsMs: busy, turns: 1 },
  { when: 'when the event loop is idle', writes: 2, turnsMs: [1, 1, 0.01, 1], turns: 3 },
  { when: 'after 5 ms if the event loop stays busy', writes: 2, turnsMs: busy, turns: 5 },
])('a group starts $when', async ({ writes, turnsMs, turns }) => {
  let readings = 0;
  const monotonicMs = () => turnsMs.slice(0, readings++).reduce((sum, ms) => sum + ms, 0);
  await gatherWhileBusy({ monotonicMs })(() => writes);
  expect(readings - 1).toBe(turns);
});

test('callers start together, at once if there are enough and otherwise after this turn', async () => {
  const wait = startTogether(3);
  let started = 0;
  const callers = Array.from({ length: 5 }, () => wait().then(() => started++));
  await callers[2];
  expect(started).toBe(3);
  await callers[3];
  expect(started).toBe(5);
});
