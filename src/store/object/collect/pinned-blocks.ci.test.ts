/** Pinned entries never expire, so garbage collection must delete them from the cache tiers. */
import { Redis } from 'ioredis';
import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { startRedis, whyNoRedis } from '../../../../tools/engines/redis.ts';
import { seededRandom } from '../../../base/random.ts';
import { partBytes } from '../../cache/cache-servers.ts';
import { openTier } from '../../cache/cache-tier.conformance.ts';
import { RedisServers } from '../../cache/redis/redis-servers.ts';

const missing = whyNoRedis();
const patience = { timeout: 60_000 };

test.skipIf(missing !== undefined)(
  'pinned data of deleted objects leaves Redis, also if it did not answer',
  async () => {
    const redis = await startRedis();
    const addresses = [{ host: '127.0.0.1', port: redis.port }];
    const tier = openTier(new RedisServers({ addresses, mode: 'single', ttlSeconds: 3600 }), { timeoutMs: 500 });
    const client = new Redis(redis.port, '127.0.0.1');
    try {
      await tier.check();
      await expect.poll(() => tier.offline, patience).toEqual([]);
      const storage = await startMemoryStorage({
        volumes: 3,
        tiers: [tier],
        bucketDefaults: { blockBytes: 4 * partBytes },
      });
      const collect = () => storage.collector.collect({ isSpaceNeeded: () => true });
      const bytes = seededRandom(1).bytes(2.5 * partBytes);
      await storage.store.createBucket('models');
      await storage.store.put('models', 'old', { body: bodyOf(bytes), headers: noHeaders });
      for (const { name } of await listBlocks(storage))
        await tier.put(name, bytes, { isPinned: true, mustSucceed: true });
      expect(await client.dbsize()).toBe(3);
      await storage.store.delete('models', 'old');
      await expect.poll(collect, patience).toMatchObject({ trashed: 1 });
      redis.signal('SIGSTOP');
      expect(await collect()).toMatchObject({ purged: 0 });
      expect(await listBlocks(storage)).toEqual([]);
      redis.signal('SIGCONT');
      await expect.poll(() => tier.offline, patience).toEqual([]);
      expect(await client.dbsize()).toBe(3);
      expect(await collect()).toMatchObject({ purged: 1 });
      expect(await client.dbsize()).toBe(0);
    } finally {
      client.disconnect();
      await tier.close();
      await redis.stop();
    }
  },
);
