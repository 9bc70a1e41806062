/** Checks the promises of the cache tiers, with real Redis and Memcached servers. */
import { expect, test } from 'vitest';
import { whyNoMemcached } from '../../tools/engines/memcached.ts';
import { whyNoRedis } from '../../tools/engines/redis.ts';
import { frozenMemcached, readDuringChanges, scanOnce, twoEpochs } from '../support/cache-tiers/trials.ts';
import { sized } from '../support/size.ts';

const missing = whyNoRedis();
if (missing !== undefined) test.skip(`redis: skipped: ${missing}`);

test.skipIf(missing !== undefined)('the second epoch comes from Redis', async () => {
  expect(await twoEpochs({ objects: sized({ sample: 8, full: 200 }) })).toBeGreaterThan(0.9);
});

test.skipIf(missing !== undefined)('reading three times the size of the cache once keeps the hot set', async () => {
  const { hotBefore, hotAfter } = await scanOnce({ cacheMiB: sized({ sample: 24, full: 256 }) });
  expect(hotBefore).toBe(1);
  // The hot set of the sample has only four objects, which is too few for a precise limit.
  expect(100 * hotAfter).toBeGreaterThan(sized({ sample: 50, full: 95 }));
});

test.skipIf(missing !== undefined)('no read is stale during overwrites and deletes', async () => {
  const { stale, fromCaches } = await readDuringChanges({ reads: sized({ sample: 4000, full: 1_000_000 }) });
  expect(stale).toBe(0);
  expect(fromCaches).toBeGreaterThan(0);
});

test('no read fails while a Memcached server is frozen, and the cache recovers', async ({ skip }) => {
  const reason = whyNoMemcached();
  if (reason !== undefined) return skip(reason);
  const size = { objects: sized({ sample: 16, full: 64 }), seconds: sized({ sample: 2, full: 10 }) };
  const { failedRequests, cachedAfter } = await frozenMemcached(size);
  expect(failedRequests).toBe(0);
  expect(cachedAfter).toBeGreaterThan(0.9);
});
