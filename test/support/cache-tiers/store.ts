/**
 * A store as it benefits from cache tiers: its volume is as slow as a hard disk or another S3 service. It runs in this
 * process, without HTTP.
 */

import { systemClock } from '../../../src/base/clock.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { MiB } from '../../../src/base/units.ts';
import type { CacheTier } from '../../../src/store/cache/cache-tier.ts';
import { MemoryCache } from '../../../src/store/cache/memory-cache.ts';
import { openCacheTiers } from '../../../src/store/startup/cache-tiers.ts';
import { MemoryVolume } from '../../../src/store/volume/memory/memory-volume.ts';
import { bodyOf } from '../bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../memory-storage.ts';

const bucket = 'cached';
/** The latency of an object store, or of HDFS on hard disks, in the same data center. */
const volumeDelayMs = 20;
const memoryCacheBytes = 8 * MiB;

export type StoreOptions = {
  /** URLs of cache tiers. */
  readonly cache: readonly string[];
  /** By default there is one, for small objects. */
  readonly hasMemoryCache?: boolean;
};

type Dependencies = {
  readonly site: MemoryStorage;
  readonly tiers: readonly CacheTier[];
  readonly served: Map<string, number>;
};

export class CachedStore implements AsyncDisposable {
  /** Bytes that were read so far, by tier: `memory`, `volumes`, or the URL of a tier. */
  readonly served: ReadonlyMap<string, number>;
  readonly #site: MemoryStorage;
  readonly #tiers: readonly CacheTier[];

  private constructor({ site, tiers, served }: Dependencies) {
    this.#site = site;
    this.#tiers = tiers;
    this.served = served;
  }

  static async start({ cache, hasMemoryCache = true }: StoreOptions): Promise<CachedStore> {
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
      openVolume: async (id) => new SlowVolume({ id, clock: systemClock }),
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
  async read(keys: readonly string[]): Promise<void> {
    await inParallel(keys, 8, async (key) => void (await this.get(key)));
  }

  /** Reads random objects at a fixed rate. Returns how many reads failed or had the wrong content. */
  async readAtRate(
    keys: readonly string[],
    { perSecond, seconds }: { readonly perSecond: number; readonly seconds: number },
  ): Promise<number> {
    const random = seededRandom(1);
    const reading = Array.from({ length: perSecond * seconds }, async (_, number) => {
      await systemClock.sleep((number * 1000) / perSecond);
      const key = keys[random.integer(keys.length)] as string;
      return (await this.get(key).catch(String)).startsWith(`${key},`);
    });
    return (await Promise.all(reading)).filter((isRight) => !isRight).length;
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
  override async read(...call: Parameters<MemoryVolume['read']>): ReturnType<MemoryVolume['read']> {
    await systemClock.sleep(volumeDelayMs);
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
