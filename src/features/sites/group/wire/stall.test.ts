import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { systemClock } from '../../../../base/clock.ts';
import { unlessStalled } from './stall.ts';

const patience = { clock: systemClock, ms: 20, signal: undefined };

test('a step that never ends is given up', async () => {
  await expect(unlessStalled(new Promise(() => undefined), patience)).rejects.toMatchObject({ code: 'timeout' });
});

test('an answer that arrives while this process is paused is accepted', async () => {
  await nextIteration();
  // An immediate that another one has scheduled runs after the timers that are due, as a read from a socket does.
  const answer = unlessStalled(nextIteration('answer'), patience);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * patience.ms);
  expect(await answer).toBe('answer');
});
