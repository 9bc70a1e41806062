import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { LoadLimiter, type Work } from './load-limiter.ts';

const limits = { minConcurrentRequests: 4, maxProcessingMs: 100 };

function setUp() {
  const state = { nowMs: 0, waiting: 0 };
  const clock = { ...systemClock, monotonicMs: () => state.nowMs };
  const all = new LoadLimiter({ clock, limits, waiting: () => state.waiting });
  const fill = (team: string) => Array.from({ length: 10 }, () => all.tryBegin(team) ?? []).flat();
  return { all, state, fill };
}

test('the minimum number of requests always starts, and one more only after another has ended', () => {
  const { fill } = setUp();
  const works = fill('a');
  expect(works).toHaveLength(4);
  works[0]?.end();
  works[0]?.resume();
  expect(fill('a')).toHaveLength(1);
});

test('requests that wait for a client or for memory do not count', async () => {
  const { all, state, fill } = setUp();
  const works = fill('a');
  works[0]?.pause();
  works[0]?.pause();
  expect(fill('a')).toHaveLength(1);
  works[0]?.resume();
  state.waiting = 1;
  expect(fill('a')).toEqual([]);
  const queued = all.begin('a');
  state.waiting = 2;
  await queued;
});

test('a team below its share starts at once, and then the team with the fewest running goes next', async () => {
  const { all, fill } = setUp();
  const busy = fill('busy');
  const started: string[] = [];
  const queue = (team: string) => all.begin(team).then(() => started.push(team));
  const first = queue('busy');
  const other = fill('other');
  expect(other).toHaveLength(2);
  const second = queue('other');
  other[0]?.end();
  await setImmediate();
  expect(started).toEqual(['other']);
  for (const work of busy) work.end();
  await Promise.all([first, second]);
});

test('at ten times the possible load, throughput stays constant and the time of running requests is limited', () => {
  const perMs = 2;
  const { all, state } = setUp();
  const random = seededRandom(1);
  const queue: { readonly sinceMs: number; readonly work: Work }[] = [];
  const tookMs: number[] = [];
  let heldBack = 0;
  for (; state.nowMs < 10_000; state.nowMs++) {
    for (let arrived = 0; arrived < 2 * 10 * perMs; arrived++) {
      if (random.integer(2) === 0) continue;
      const work = all.tryBegin('a');
      if (work === undefined) heldBack += 1;
      else queue.push({ sinceMs: state.nowMs, work });
    }
    for (const { sinceMs, work } of queue.splice(0, perMs)) {
      work.end();
      tookMs.push(state.nowMs - sinceMs);
    }
  }
  expect(tookMs.length).toBeGreaterThan(0.99 * perMs * 10_000);
  expect(heldBack).toBeGreaterThan(8 * perMs * 10_000);
  expect(Math.max(...tookMs)).toBeLessThanOrEqual(limits.maxProcessingMs + 10);
});
