/** What the cache tiers promise, at a size that leaves no doubt. In CI, cache.test.ts replaces this one. */
import { expect, test } from 'vitest';
import { failingServer, failures, readDuringChanges, scanOnce, twoEpochs } from '../../../bench/cache/evidence.ts';
import { whyNoMemcached } from '../../../tools/engines/memcached.ts';
import { whyNoRedis } from '../../../tools/engines/redis.ts';
import { isFullRun } from '../../../tools/long-share.ts';

const missing = !isFullRun ? 'only in a full run' : (whyNoRedis() ?? whyNoMemcached());
if (missing !== undefined) test.skip(`cache servers: skipped: ${missing}`);

test.skipIf(missing !== undefined)('the second of two epochs comes from Redis', async () => {
  expect((await twoEpochs({ objects: 200 })).fromRedis).toBeGreaterThan(0.9);
});

test.skipIf(missing !== undefined)('a scan lowers the hit ratio of the hot set by less than 5 points', async () => {
  const { hotBefore, hotAfter } = await scanOnce({ cacheMiB: 256 });
  expect(hotAfter).toBeGreaterThan(hotBefore - 0.05);
});

test.skipIf(missing !== undefined)('none of a million reads is stale', async () => {
  expect(await readDuringChanges({ reads: 1_000_000 })).toMatchObject({ stale: 0 });
});

test.skipIf(missing !== undefined).each(failures)('no read fails, and the cache recovers: %s', async (what) => {
  const { failedRequests, cachedAfter } = await failingServer(what, { objects: 64, seconds: 10 });
  expect(failedRequests).toBe(0);
  expect(cachedAfter).toBeGreaterThan(0.9);
});
