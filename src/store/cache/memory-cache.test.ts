import { expect, test } from 'vitest';
import { seededRandom } from '../../base/random.ts';
import { type BlockName, nameBlock } from '../../contracts/storage/block-name.ts';
import { MemoryCache } from './memory-cache.ts';

const capacityBytes = 2 * 2 ** 20;
const blockBytes = 16 * 1024;
const fitting = capacityBytes / blockBytes;

/** A block of its own for every number. */
function block(number: number, length = blockBytes): readonly [BlockName, Uint8Array] {
  const bytes = new Uint8Array(Buffer.alloc(length, `${number},`));
  return [nameBlock([bytes]), bytes];
}

test('returns the stored buffer itself, unless it is a small part of a larger one', () => {
  const cache = new MemoryCache({ capacityBytes: 10_000 });
  const whole = new Uint8Array(100).fill(1);
  const part = new Uint8Array(5000).fill(2).subarray(0, 100);
  const framed = new Uint8Array(110).fill(3).subarray(5, 105);
  for (const bytes of [whole, part, framed]) cache.put(nameBlock([bytes]), bytes);
  expect(cache.get(nameBlock([whole]))).toBe(whole);
  expect(cache.get(nameBlock([framed]))).toBe(framed);
  expect(cache.usedBytes).toBe(100 + 100 + 110 + 3 * 1024);
  expect(cache.get(nameBlock([part]))?.buffer.byteLength).toBe(100);
});

test('uses most of its capacity and never more, including overhead', () => {
  const cache = new MemoryCache({ capacityBytes });
  const random = seededRandom(1);
  for (let number = 0; number < 3 * fitting; number++) {
    cache.put(...block(number, random.integer(2 * blockBytes)));
    expect(cache.usedBytes).toBeLessThanOrEqual(capacityBytes);
  }
  expect(cache.usedBytes).toBeGreaterThan(0.9 * capacityBytes);
});

test('ignores an entry larger than its capacity and evicts nothing for it', () => {
  const cache = new MemoryCache({ capacityBytes });
  cache.put(...block(1));
  cache.put(...block(2, capacityBytes));
  expect(cache.get(block(1)[0])).toEqual(block(1)[1]);
  expect(cache.get(block(2, capacityBytes)[0])).toBeUndefined();
});

test('reading more than fits once does not evict frequently used entries', () => {
  const cache = new MemoryCache({ capacityBytes });
  const hot = Array.from({ length: fitting / 4 }, (_, number) => block(number));
  const count = () => hot.filter(([name]) => cache.get(name) !== undefined).length;
  for (const one of hot) cache.put(...one);
  expect(count()).toBe(hot.length);
  for (let number = 0; number < 3 * fitting; number++) cache.put(...block(1000 + number));
  expect(count()).toBe(hot.length);
});

test('a small Buffer does not keep the pool of Node in memory', () => {
  const cache = new MemoryCache({ capacityBytes });
  const bytes = Buffer.from('small');
  const name = nameBlock([bytes]);
  cache.keep(name, () => bytes);
  expect(cache.get(name)?.buffer.byteLength).toBe(5);
});
