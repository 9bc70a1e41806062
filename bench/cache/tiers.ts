/** The cost of a read from each cache tier, next to a client that asks the same server directly. */
import { Redis } from 'ioredis';
import { CacheConnection } from '../../src/store/cache/connection.ts';
import { metaProtocol } from '../../src/store/cache/memcached/memcached-servers.ts';
import { startMemcached } from '../../tools/engines/memcached.ts';
import { startRedis } from '../../tools/engines/redis.ts';
import { percentile } from '../statistics.ts';
import { CachedStore, inParallel } from './store.ts';

export type TierFigures = {
  readonly bytes: number;
  readonly source: string;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** CPU time of this process, which is store and client in one. */
  readonly cpuUs: number;
  /** The share that really came from the tier. */
  readonly share: number;
};

const [KiB, MiB] = [1024, 2 ** 20];
/** Larger objects are never in memory. */
const sizes = [
  { bytes: 4 * KiB, isInMemory: true },
  { bytes: MiB, isInMemory: true },
  { bytes: 8 * MiB, isInMemory: false },
];
const objects = 7;
const atOnce = 8;

export async function measureTiers(milliseconds: number): Promise<readonly TierFigures[]> {
  const redis = await startRedis();
  const memcached = await startMemcached('-m', '512', '-I', '16m');
  const redisUrl = `redis://127.0.0.1:${redis.port}?timeout=30s`;
  const memcachedUrl = `memcached://127.0.0.1:${memcached.port}?timeout=30s`;
  const redisClient = new Redis({ host: '127.0.0.1', port: redis.port });
  const memcachedClient = new CacheConnection({ host: '127.0.0.1', port: memcached.port }, undefined, metaProtocol);
  const figures: TierFigures[] = [];
  try {
    for (const { bytes, isInMemory } of sizes) {
      const measure = async (source: string, read: (key: string) => Promise<unknown>, keys: readonly string[]) =>
        figures.push({ bytes, source, share: 1, ...(await repeat(read, keys, milliseconds)) });
      const measureStore = async (source: string, url: string) => {
        await using store = await CachedStore.start({ cache: url === '' ? [] : [url], hasMemoryCache: url === '' });
        const keys = await store.fill(objects, bytes, `${bytes}/`);
        if (url === '') await store.read(keys);
        else await store.warmUp(keys);
        const before = new Map(store.served);
        const measured = await repeat((key) => store.get(key), keys, milliseconds);
        const read = [...store.served].map(([tier, sum]) => ({ tier, sum: sum - (before.get(tier) ?? 0) }));
        const all = read.reduce((total, { sum }) => total + sum, 0);
        const own = read.find(({ tier }) => (url === '' ? tier === 'memory' : tier.includes('://')))?.sum ?? 0;
        figures.push({ bytes, source, ...measured, share: own / all });
      };
      const value = Buffer.alloc(bytes, 'x');
      await redisClient.set('direct', value);
      await memcachedClient.send(`ms direct ${bytes}`, value);
      if (isInMemory) await measureStore('memory', '');
      await measureStore('Redis tier', redisUrl);
      await measure('Redis, directly', () => redisClient.getBuffer('direct'), ['direct']);
      await measureStore('Memcached tier', memcachedUrl);
      await measure('Memcached, directly', () => memcachedClient.send('mg direct v'), ['direct']);
    }
    return figures;
  } finally {
    redisClient.disconnect();
    memcachedClient.close('done');
    await redis.stop();
    await memcached.stop();
  }
}

async function repeat(
  read: (key: string) => Promise<unknown>,
  keys: readonly string[],
  milliseconds: number,
): Promise<Pick<TierFigures, 'perSecond' | 'p50Ms' | 'p99Ms' | 'cpuUs'>> {
  const times: number[] = [];
  const cpu = process.cpuUsage();
  const startedMs = performance.now();
  let next = 0;
  await inParallel(Array.from({ length: atOnce }), atOnce, async () => {
    while (performance.now() < startedMs + milliseconds) {
      const beganMs = performance.now();
      await read(keys[next++ % keys.length] as string);
      times.push(performance.now() - beganMs);
    }
  });
  const seconds = (performance.now() - startedMs) / 1000;
  const { user, system } = process.cpuUsage(cpu);
  return {
    perSecond: times.length / seconds,
    p50Ms: percentile(times, 0.5),
    p99Ms: percentile(times, 0.99),
    cpuUs: (user + system) / times.length,
  };
}
