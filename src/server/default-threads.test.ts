import { expect, test } from 'vitest';
import { GiB } from '../base/units.ts';
import { neededBytes } from '../contracts/storage/memory-needs.ts';
import { defaultThreads } from './serve-s3.ts';

test.each([
  [1, 0],
  [3, 0],
  [4, 2],
  [7, 3],
  [8, 4],
  [16, 8],
  [128, 16],
])('with %d cores, %d threads serve the S3 API', (cores, threads) => {
  expect(defaultThreads({ cores, memoryBytes: 2 ** 36, platform: 'linux' }, GiB)).toBe(threads);
});

test('there are none if the kernel does not distribute connections', () => {
  expect(defaultThreads({ cores: 16, memoryBytes: 2 ** 36, platform: 'darwin' }, GiB)).toBe(0);
});

test('a small container on a large machine gets few', () => {
  expect(defaultThreads({ cores: 128, memoryBytes: 2 ** 32, platform: 'linux' }, GiB)).toBe(4);
});

test('threads count as needed memory, and do not take what the budget needs', () => {
  const needs = { budgetBytes: 10 * GiB, indexBytes: 0, etcdBytes: 0 };
  const threads = defaultThreads({ cores: 64, memoryBytes: 16 * GiB, platform: 'linux' }, needs.budgetBytes);
  expect(neededBytes({ ...needs, threads: 16 })).toBeGreaterThan(16 * GiB);
  expect(neededBytes({ ...needs, threads })).toBeLessThan(16 * GiB);
});
