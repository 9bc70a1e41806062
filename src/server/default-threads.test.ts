import { expect, test } from 'vitest';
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
  expect(defaultThreads({ cores, memoryBytes: 2 ** 36, platform: 'linux' })).toBe(threads);
});

test('there are none if the kernel does not distribute connections', () => {
  expect(defaultThreads({ cores: 16, memoryBytes: 2 ** 36, platform: 'darwin' })).toBe(0);
});

test('a small container on a large machine gets few', () => {
  expect(defaultThreads({ cores: 128, memoryBytes: 2 ** 32, platform: 'linux' })).toBe(4);
});
