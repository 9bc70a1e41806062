import { expect, test } from 'vitest';
import { seededRandom } from '../../../base/random.ts';
import { LoadLimiter, type Work } from './load-limiter.ts';

const options = { minConcurrentRequests: 4, maxProcessingMs: 100 };

test('the minimum number of requests is always accepted, and one more only after another has ended', () => {
  const all = new LoadLimiter(options);
  const works = Array.from({ length: 4 }, () => all.begin(0, 0));
  expect(works.every((work) => work !== undefined)).toBe(true);
  expect(all.begin(0, 0)).toBeUndefined();
  works[0]?.end(1);
  expect(all.begin(1, 0)).toBeDefined();
});

test('requests that wait for a client or for memory do not count', () => {
  const all = new LoadLimiter(options);
  const works = Array.from({ length: 4 }, () => all.begin(0, 0));
  works[0]?.pause();
  works[0]?.pause();
  expect(all.inProgress).toBe(3);
  expect(all.begin(0, 0)).toBeDefined();
  works[0]?.resume();
  expect([all.inProgress, all.begin(0, 0)]).toEqual([5, undefined]);
  expect(all.begin(0, 2)).toBeDefined();
});

test('under overload, a key with less than its share is still served, up to twice the limit in all', () => {
  const all = new LoadLimiter(options);
  for (let at = 0; at < 4; at++) all.begin(0, 0)?.chargeTo('busy');
  const accepted = (key: (at: number) => string) =>
    Array.from({ length: 10 }, (_, at) => all.begin(0, 0, () => key(at))).filter(Boolean).length;
  expect([accepted(() => 'busy'), accepted(() => 'other'), accepted((at) => `forged${at}`)]).toEqual([0, 2, 2]);
});

test('at ten times the possible load, throughput stays constant and latency is limited', () => {
  const perMs = 2;
  const all = new LoadLimiter(options);
  const random = seededRandom(1);
  const queue: { readonly sinceMs: number; readonly work: Work }[] = [];
  const tookMs: number[] = [];
  let refused = 0;
  for (let nowMs = 0; nowMs < 10_000; nowMs++) {
    for (let arrived = 0; arrived < 2 * 10 * perMs; arrived++) {
      if (random.integer(2) === 0) continue;
      const work = all.begin(nowMs, 0);
      if (work === undefined) refused += 1;
      else queue.push({ sinceMs: nowMs, work });
    }
    for (const { sinceMs, work } of queue.splice(0, perMs)) {
      work.end(nowMs);
      tookMs.push(nowMs - sinceMs);
    }
  }
  expect(tookMs.length).toBeGreaterThan(0.99 * perMs * 10_000);
  expect(refused).toBeGreaterThan(8 * perMs * 10_000);
  expect(Math.max(...tookMs)).toBeLessThanOrEqual(options.maxProcessingMs + 10);
});
