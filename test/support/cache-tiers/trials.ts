/** Tries what cache tiers promise, on a whole store with real Redis and Memcached servers. */

import { Redis } from 'ioredis';
import { isCopysetError } from '../../../src/base/errors.ts';
import { MiB } from '../../../src/base/units.ts';
import type { RunningCacheServer } from '../../../tools/engines/cache-server.ts';
import { startMemcached } from '../../../tools/engines/memcached.ts';
import { startRedis } from '../../../tools/engines/redis.ts';
import { CachedStore, inParallel } from './store.ts';

/** Larger objects are not in the memory of the server. */
const objectBytes = 1.5 * MiB;

/**
 * Reads a data set twice. It fits into Redis but not into the memory of the server. Returns the bytes that Redis sent
 * in the second epoch, by its own counter, relative to the size of the data set.
 */
export async function twoEpochs({ objects }: { readonly objects: number }): Promise<number> {
  const redis = await startRedis();
  try {
    await using store = await CachedStore.start({ cache: [urlOf(redis)] });
    const keys = await store.fill(objects, objectBytes);
    await store.read(keys);
    const before = await sentBytes(redis);
    await store.read(keys);
    return ((await sentBytes(redis)) - before) / (objects * objectBytes);
  } finally {
    await redis.stop();
  }
}

/** `cachedAfter` is the share of the bytes that came from the cache in the end. */
export type Failure = { readonly failedRequests: number; readonly cachedAfter: number };

/** Reads at a fixed rate while one of two Memcached servers is frozen, and then until the cache serves everything. */
export async function frozenMemcached(size: { readonly objects: number; readonly seconds: number }): Promise<Failure> {
  const servers = [await startMemcached('-m', '512'), await startMemcached('-m', '512')] as const;
  try {
    const url = `memcached://${servers.map(({ port }) => `127.0.0.1:${port}`).join()}`;
    await using store = await CachedStore.start({ cache: [url], hasMemoryCache: false });
    const keys = await store.fill(size.objects, 256 * 1024);
    await store.warmUp(keys);
    const reading = store.readAtRate(keys, { perSecond: 100, seconds: size.seconds });
    servers[0].signal('SIGSTOP');
    const failedRequests = await reading;
    servers[0].signal('SIGCONT');
    return { failedRequests, cachedAfter: await store.warmUp(keys) };
  } finally {
    for (const server of servers) await server.stop();
  }
}

export type Scan = { readonly hotBefore: number; readonly hotAfter: number };

/** The hit ratio of a hot set before and after one pass over data three times the size of the cache. */
export async function scanOnce({ cacheMiB }: { readonly cacheMiB: number }): Promise<Scan> {
  // the hot set stays hot however long the scan takes
  const policy = ['--maxmemory-policy', 'volatile-lfu', '--lfu-decay-time', '60'];
  const redis = await startRedis('--maxmemory', `${cacheMiB}mb`, ...policy);
  try {
    await using store = await CachedStore.start({ cache: [urlOf(redis)] });
    const fitting = (cacheMiB * MiB) / objectBytes;
    const hot = await store.fill(Math.floor(fitting / 4), objectBytes, 'hot/');
    const once = await store.fill(Math.ceil(3 * fitting), objectBytes, 'once/');
    await store.read(hot);
    await store.warmUp(hot);
    for (let round = 0; round < 20; round++) await store.read(hot);
    const hotBefore = await store.cachedShare(hot);
    await store.read(once);
    return { hotBefore, hotAfter: await store.cachedShare(hot) };
  } finally {
    await redis.stop();
  }
}

const readsInARow = 3;

export type StaleReads = { readonly reads: number; readonly stale: number; readonly fromCaches: number };

/**
 * Reads objects while they are overwritten and deleted, and compares what is returned with the acknowledged changes.
 */
export async function readDuringChanges({ reads }: { readonly reads: number }): Promise<StaleReads> {
  const redis = await startRedis();
  try {
    await using store = await CachedStore.start({ cache: [urlOf(redis)] });
    const objects = Array.from({ length: 32 }, (_, number) => new ChangingObject(store, `${number}`));
    let [done, stale] = [0, 0];
    const readRepeatedly = async (object: ChangingObject) => {
      for (let read = 0; read < readsInARow; read++) {
        done++;
        if (await object.isStale()) stale++;
      }
    };
    await inParallel(objects, objects.length, async (object) => {
      while (done < reads) {
        // The first reads race with a change. The others find the new version, and all but one of them in a cache.
        await Promise.all([readRepeatedly(object), object.change().then(() => readRepeatedly(object))]);
      }
    });
    const all = [...store.served.values()].reduce((sum, bytes) => sum + bytes, 0);
    return { reads: done, stale, fromCaches: 1 - (store.served.get('volumes') ?? 0) / all };
  } finally {
    await redis.stop();
  }
}

/** Its versions are numbered; every tenth change is a delete. */
class ChangingObject {
  readonly #store: CachedStore;
  readonly #key: string;
  #started = 0;
  #acknowledged = 0;

  constructor(store: CachedStore, key: string) {
    this.#store = store;
    this.#key = key;
  }

  async change(): Promise<void> {
    const number = ++this.#started;
    if (number % 10 === 0) await this.#store.delete(this.#key);
    else await this.#store.put(this.#key, Buffer.from(`${number}`.padEnd(4096)));
    this.#acknowledged = number;
  }

  /** Whether a read returned something older than the last change that was acknowledged before it. */
  async isStale(): Promise<boolean> {
    const oldest = this.#acknowledged;
    const found = await this.#store.get(this.#key).catch((error: unknown) => {
      if (isCopysetError(error, 'not_found')) return undefined;
      throw error;
    });
    if (found !== undefined) return Number(found) < oldest;
    return oldest !== 0 && Math.floor(this.#started / 10) * 10 < oldest;
  }
}

/** With a long timeout, so that other work on the machine does not look like a failure. */
function urlOf({ port }: RunningCacheServer): string {
  return `redis://127.0.0.1:${port}?timeout=30s`;
}

async function sentBytes({ port }: RunningCacheServer): Promise<number> {
  const client = new Redis({ host: '127.0.0.1', port });
  try {
    return Number(/total_net_output_bytes:(\d+)/.exec(await client.info('stats'))?.[1]);
  } finally {
    client.disconnect();
  }
}
