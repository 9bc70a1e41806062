import { describe, expect, test } from 'vitest';
import { libc, pageBytes } from '../os/libc.ts';
import { allocateAlignedShared, pageOffsetOf } from './aligned-memory.ts';

test('allocates the requested size', () => {
  for (const bytes of [1, 4096, 270_000]) expect(allocateAlignedShared(bytes).byteLength).toBe(bytes);
});

describe.runIf(libc !== undefined)('with memory addresses', () => {
  test('memory begins at a page boundary', () => {
    for (const bytes of [1, 5000, 270_000]) expect(pageOffsetOf(allocateAlignedShared(bytes))).toBe(0);
  });

  test('the page offset of every byte is known', () => {
    const memory = allocateAlignedShared(3 * pageBytes);
    expect([1, 192, 4095, 4096, 5000].map((at) => pageOffsetOf(memory.subarray(at)))).toEqual([1, 192, 4095, 0, 904]);
  });
});
