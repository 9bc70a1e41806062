import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { present } from '../../base/assert.ts';
import { seededRandom } from '../../base/random.ts';
import { Sieve } from './memory-cache.ts';

/** SIEVE as the paper tells it, over a plain list: index 0 is the oldest, the hand an index. */
class SlowSieve {
  entries: { readonly key: number; readonly bytes: number; marked: boolean }[] = [];
  readonly #capacityBytes: number;
  #hand = 0;

  constructor(capacityBytes: number) {
    this.#capacityBytes = capacityBytes;
  }

  use(key: number, bytes: number): number[] {
    const found = this.entries.find((entry) => entry.key === key);
    if (found !== undefined) found.marked = true;
    if (found !== undefined || bytes > this.#capacityBytes) return [];
    const evicted: number[] = [];
    while (this.usedBytes() + bytes > this.#capacityBytes) evicted.push(this.#evict());
    this.entries.push({ key, bytes, marked: false });
    return evicted;
  }

  usedBytes(): number {
    return this.entries.reduce((sum, entry) => sum + entry.bytes, 0);
  }

  #evict(): number {
    for (let entry = this.entries[this.#hand]; entry?.marked; entry = this.entries[this.#hand]) {
      entry.marked = false;
      this.#hand = (this.#hand + 1) % this.entries.length;
    }
    return this.#take(this.#hand);
  }

  #take(at: number): number {
    const [taken] = this.entries.splice(at, 1);
    if (this.#hand >= this.entries.length) this.#hand = 0;
    return present(taken, 'an entry').key;
  }
}

function hits(keys: readonly number[], has: (key: number) => boolean, use: (key: number) => void): number {
  let count = 0;
  for (const key of keys) {
    if (has(key)) count++;
    use(key);
  }
  return count;
}

/** Least recently used: the first of the set leaves. */
function useRecent(recent: Set<number>, key: number, capacity: number): void {
  recent.delete(key);
  recent.add(key);
  for (const oldest of recent) if (recent.size > capacity) recent.delete(oldest);
}

function useSieve(sieve: Sieve<number>, key: number, bytes = 1): number[] {
  return (sieve.hit(key) ? undefined : sieve.insert(key, bytes)) ?? [];
}

describe('SIEVE', () => {
  test('evicts as described in the paper and stays within its capacity', async () => {
    const step = fc.record({ key: fc.nat(12), bytes: fc.integer({ min: 1, max: 12 }) });
    const property = fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const [sieve, model] = [new Sieve<number>(10), new SlowSieve(10)];
      // The paper has no ghosts, so an evicted key comes back under a new name.
      const renamed = new Map<number, number>();
      for (const { key: first, bytes } of steps) {
        const key = renamed.get(first) ?? first;
        const evicted = model.use(key, bytes);
        for (const each of evicted) renamed.set(each % 100, each + 100);
        expect(useSieve(sieve, key, bytes)).toEqual(evicted);
        expect([sieve.usedBytes, sieve.size]).toEqual([model.usedBytes(), model.entries.length]);
        expect(sieve.usedBytes).toBeLessThanOrEqual(10);
      }
    });
    await fc.assert(property);
  });

  test('a scan of any length evicts no used entries, even if they fill all but two places', async () => {
    const property = fc.property(fc.integer({ min: 1, max: 98 }), fc.integer({ min: 1, max: 2000 }), (hot, scan) => {
      const sieve = new Sieve<number>(100);
      for (let key = 0; key < hot; key++) useSieve(sieve, key);
      for (let key = 0; key < hot; key++) useSieve(sieve, key);
      for (let key = 0; key < scan; key++) useSieve(sieve, 1000 + key);
      for (let key = 0; key < hot; key++) expect(sieve.has(key)).toBe(true);
    });
    await fc.assert(property);
  });

  test('entries that are no longer used make room for a new working set', () => {
    const sieve = new Sieve<number>(650);
    for (let at = 0; at < 120; at++) useSieve(sieve, at % 60, 10);
    const workingSet = Array.from({ length: 100 }, (_, at) => 1000 + at);
    for (let round = 0; round < 4; round++) for (const key of workingSet) useSieve(sieve, key);
    expect(workingSet.filter((key) => !sieve.has(key))).toEqual([]);
  });

  test('has more hits than LRU for a skewed load with scans', () => {
    const random = seededRandom(11);
    const keys = Array.from({ length: 100 }, (_, round) => [
      ...Array.from({ length: 500 }, () => Math.floor(1000 * random.float() ** 4)),
      ...Array.from({ length: 300 }, (__, at) => 10_000 + round * 300 + at),
    ]).flat();
    const sieve = new Sieve<number>(200);
    const bySieve = hits(
      keys,
      (key) => sieve.has(key),
      (key) => useSieve(sieve, key),
    );
    const recent = new Set<number>();
    const byRecency = hits(
      keys,
      (key) => recent.has(key),
      (key) => useRecent(recent, key, 200),
    );
    expect(bySieve / byRecency).toBeGreaterThan(1.2);
  });

  test('ignores an entry that cannot fit or is already there', () => {
    const sieve = new Sieve<number>(10);
    expect([sieve.insert(1, 11), sieve.insert(1, 10), sieve.insert(1, 10)]).toEqual([undefined, [], undefined]);
  });
});
