/**
 * A store as it benefits from cache tiers: its volume is as slow as a hard disk or another S3 service. It runs in this
 * process, without HTTP.
 */

import { systemClock } from '../../src/base/clock.ts';
import { silentLog } from '../../src/base/observe/log.ts';
import { seededRandom } from '../../src/base/random.ts';
import { MiB } from '../../src/base/units.ts';
import type { CacheTier } from '../../src/store/cache/cache-tier.ts';
import { MemoryCache } from '../../src/store/cache/memory-cache.ts';
import { openCacheTiers } from '../../src/store/startup/cache-tiers.ts';
import { MemoryVolume } from '../../src/store/volume/memory/memory-volume.ts';
import { bodyOf } from '../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../test/support/memory-storage.ts';
import { percentile } from '../statistics.ts';

const bucket = 'bench';
const memoryCacheBytes = 8 * MiB;

export type StoreOptions = {
  /** URLs of cache tiers. */
  readonly cache: readonly string[];
  /** By default there is one, for small objects. */
  readonly hasMemoryCache?: boolean;
  /**
   * Latency of a read from the volume: by default that of an object store or HDFS on hard disks in the same data
   * center.
   */
  readonly volumeDelayMs?: number;
};

export type Reads = {
  readonly seconds: number;
  readonly failed: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
};

type Parts = {
  readonly site: MemoryStorage;
  readonly tiers: readonly CacheTier[];
  readonly served: Map<string, number>;
};

export class CachedStore implements AsyncDisposable {
  /** Bytes that were read so far, by tier: `memory`, `volumes`, or the URL of a tier. */
  readonly served: ReadonlyMap<string, number>;
  readonly #site: MemoryStorage;
  readonly #tiers: readonly CacheTier[];

  private constructor({ site, tiers, served }: Parts) {
    this.#site = site;
    this.#tiers = tiers;
    this.served = served;
  }

  static async start({ cache, hasMemoryCache = true, volumeDelayMs = 20 }: StoreOptions): Promise<CachedStore> {
    const tiers = await openCacheTiers(cache, { clock: systemClock, log: silentLog, secret: 'secret' });
    await Promise.all(tiers.map((tier) => tier.check())); // connects
    const served = new Map<string, number>();
    const site = await startMemoryStorage({
      volumes: 1,
      cache: new MemoryCache({ capacityBytes: hasMemoryCache ? memoryCacheBytes : 0 }),
      tiers,
      countRead: (tier, bytes) => void served.set(tier, (served.get(tier) ?? 0) + bytes),
      bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes: 8 * MiB },
      memoryBytes: 256 * MiB,
      openVolume: async (id) => new SlowVolume({ id, clock: systemClock }, volumeDelayMs),
    });
    await site.store.createBucket(bucket);
    return new CachedStore({ site, tiers, served });
  }

  async put(key: string, bytes: Uint8Array): Promise<void> {
    await this.#site.store.put(bucket, key, { body: bodyOf(bytes, bytes.byteLength), headers: { metadata: {} } });
  }

  async delete(key: string): Promise<void> {
    await this.#site.store.delete(bucket, key);
  }

  /** Creates objects with different content, named by prefix and number. */
  async fill(count: number, bytes: number, prefix = ''): Promise<readonly string[]> {
    const keys = Array.from({ length: count }, (_, number) => `${prefix}${number}`);
    await inParallel(keys, 8, (key) => this.put(key, Buffer.alloc(bytes, `${key},`)));
    return keys;
  }

  /** The first bytes of the object; the others are read as well. */
  async get(key: string): Promise<string> {
    const { buffers } = await this.#site.store.get(bucket, key);
    let start: string | undefined;
    for await (const buffer of buffers) {
      start ??= Buffer.from(buffer.bytes.subarray(0, 100)).toString();
      buffer.release();
    }
    return start ?? '';
  }

  /** Reads each object once, as fast as possible. */
  async read(keys: readonly string[]): Promise<Reads> {
    return await this.#measure((read) => inParallel(keys, 8, read));
  }

  /**
   * Reads random objects at a fixed rate, so that the latency is not that of a busy processor. The time of a read
   * counts from when it was due.
   */
  async readAtRate(
    keys: readonly string[],
    { perSecond, seconds }: { readonly perSecond: number; readonly seconds: number },
  ): Promise<Reads> {
    const random = seededRandom(1);
    return await this.#measure(async (read) => {
      const startedMs = performance.now();
      const due = Array.from({ length: perSecond * seconds }, (_, number) => startedMs + (number * 1000) / perSecond);
      const reading = due.map(async (dueMs) => {
        await systemClock.sleep(Math.max(0, dueMs - performance.now()));
        await read(keys[random.integer(keys.length)] as string, dueMs);
      });
      await Promise.all(reading);
    });
  }

  async #measure(work: (read: (key: string, dueMs?: number) => Promise<void>) => Promise<void>): Promise<Reads> {
    const times: number[] = [];
    let failed = 0;
    const startedMs = performance.now();
    await work(async (key, dueMs = performance.now()) => {
      const start = await this.get(key).catch(String);
      times.push(performance.now() - dueMs);
      if (!start.startsWith(`${key},`)) failed++;
    });
    const seconds = (performance.now() - startedMs) / 1000;
    return { seconds, failed, p50Ms: percentile(times, 0.5), p99Ms: percentile(times, 0.99) };
  }

  /** Reads the objects once. Returns the share of the bytes that came from cache tiers on other servers. */
  async cachedShare(keys: readonly string[]): Promise<number> {
    const before = new Map(this.served);
    await this.read(keys);
    let [fromTiers, all] = [0, 0];
    for (const [tier, bytes] of this.served) {
      const read = bytes - (before.get(tier) ?? 0);
      all += read;
      if (tier.includes('://')) fromTiers += read;
    }
    return fromTiers / all;
  }

  /** Entries are stored after the read, so this reads until nearly everything is cached. Returns the last share. */
  async warmUp(keys: readonly string[]): Promise<number> {
    let share = 0;
    for (let attempt = 0; attempt < 200 && share < 0.99; attempt++) share = await this.cachedShare(keys);
    return share;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const tier of this.#tiers) await tier.close();
  }
}

class SlowVolume extends MemoryVolume {
  readonly #delayMs: number;

  constructor(options: ConstructorParameters<typeof MemoryVolume>[0], delayMs: number) {
    super(options);
    this.#delayMs = delayMs;
  }

  override async read(...call: Parameters<MemoryVolume['read']>): ReturnType<MemoryVolume['read']> {
    await systemClock.sleep(this.#delayMs);
    return await super.read(...call);
  }
}

export async function inParallel<T>(
  items: readonly T[],
  limit: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const pending = items.values();
  const worker = async () => {
    for (const item of pending) await work(item);
  };
  await Promise.all(Array.from({ length: limit }, worker));
}
