import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { defaultS3Limits } from '../api/s3/limits.ts';
import { MiB } from '../base/units.ts';
import { divideMemory, type MemoryShares } from './memory-shares.ts';

/**
 * The memory for blocks that are sent to other sites is in addition to the budget, as docs/operating/limits.md says.
 */
function sum({ s3Api, ...own }: MemoryShares): number {
  return [...Object.values(own), ...Object.values(s3Api)].reduce((all, bytes) => all + bytes, -own.blockAnswerBytes);
}

test('the shares add up to the budget, and most of it is for bodies', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 64 * MiB, max: 2 ** 40 }), (memoryBytes) => {
      const shares = divideMemory(memoryBytes, defaultS3Limits);
      expect(sum(shares)).toBe(memoryBytes);
      expect(shares.bodyBytes).toBeGreaterThan(memoryBytes / 3);
      expect(Object.values(shares.s3Api).every((bytes) => bytes > 0)).toBe(true);
    }),
  );
});

test('the smallest budget has space for the largest response and document, and for other clients', () => {
  const { s3Api } = divideMemory(64 * MiB, defaultS3Limits);
  expect(s3Api.heldResponseBytes).toBe(defaultS3Limits.largestResponseBytes + MiB);
  expect(s3Api.heldDocumentBytes).toBe(2 * defaultS3Limits.maxDocumentBytes);
});
