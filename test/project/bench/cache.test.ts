/** Short versions of what `npm run bench:cache` measures. */
import { expect, test } from 'vitest';
import { readDuringChanges, scanOnce, twoEpochs } from '../../../bench/cache/evidence.ts';
import { whyNoRedis } from '../../../tools/engines/redis.ts';

const missing = whyNoRedis();
if (missing !== undefined) test.skip(`redis: skipped: ${missing}`);

test.skipIf(missing !== undefined)('the second epoch comes from Redis', async () => {
  expect((await twoEpochs({ objects: 8 })).fromRedis).toBeGreaterThan(0.9);
});

test.skipIf(missing !== undefined)('reading three times the size of the cache once keeps the hot set', async () => {
  const { hotBefore, hotAfter } = await scanOnce({ cacheMiB: 24 });
  expect(hotBefore).toBe(1);
  expect(hotAfter).toBeGreaterThan(0.5); // the long test has enough objects for a precise limit
});

test.skipIf(missing !== undefined)('no read is stale during overwrites and deletes', async () => {
  const { stale, fromCaches } = await readDuringChanges({ reads: 4000 });
  expect(stale).toBe(0);
  expect(fromCaches).toBeGreaterThan(0);
});
