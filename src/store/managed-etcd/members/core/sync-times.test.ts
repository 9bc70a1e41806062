import { expect, test } from 'vitest';
import { isMuchFaster, SyncMeter } from './sync-times.ts';

/** Each number is the duration of the one sync in a second, or 0 if there was none. */
function timesOf(durationsMs: readonly number[], { hasLeader = true } = {}) {
  let counters = { count: 0, totalMs: 0, hasLeader };
  const meter = new SyncMeter(counters, 0);
  for (const [at, ms] of durationsMs.entries()) {
    counters = { count: counters.count + Math.sign(ms), totalMs: counters.totalMs + ms, hasLeader };
    meter.add(counters, 1_000 * (at + 1));
  }
  return meter.times(1_000 * durationsMs.length);
}

test.each([
  ['is slow', [2, 700, 700, 700], [2, 2, 2, 2], true],
  ['hangs', [2, 0, 0, 0], [2, 2, 2, 2], true],
  ['has had one slow sync', [2, 2, 2, 900], [2, 2, 2, 2], false],
  ['has just started', [900], [2], false],
  ['is slower, but fast enough', [90, 90, 90], [1, 1, 1], false],
  ['became slow just before the other one', [700, 700, 700], [2, 2, 700], false],
  ['stays slow a little longer than the other one', [700, 700, 700], [700, 2, 2], false],
  ['is as idle as the other one', [2, 0, 0, 0, 0], [2, 2, 0, 0, 0], false],
])('a disk that %s', (_, ownMs, otherMs, isSlow) => {
  const [own, other] = [timesOf(ownMs), timesOf(otherMs)];
  expect(own && other && isMuchFaster(other, own)).toBe(isSlow);
});

test('the disk of a member that is cut off is not judged', () => {
  expect(timesOf([2, 0, 0, 0, 0], { hasLeader: false })).toBeUndefined();
});
