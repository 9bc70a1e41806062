import { describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import {
  type MemoryStorage,
  type MemoryStorageOptions,
  startMemoryStorage,
} from '../../../../test/support/memory-storage.ts';
import { systemClock } from '../../../base/clock.ts';
import { FaultSchedule } from '../../../base/fault-schedule.ts';
import { MetricRegistry } from '../../../base/observe/metrics/registry.ts';
import { seededRandom } from '../../../base/random.ts';
import { KiB } from '../../../base/units.ts';
import { MemoryCache } from '../../cache/memory-cache.ts';
import { withVolumeFaults } from '../../volume/faults/faulty-volume.ts';
import { MemoryVolume } from '../../volume/memory/memory-volume.ts';
import { findObject } from '../objects.ts';
import type { ReadAhead } from './read-ahead.ts';
import type { StreamLimits } from './streams.ts';

/** B of the buckets here, where nothing else is said. */
const block = 16 * KiB;
const limits: StreamLimits = {
  minWindowBytes: 2 * block,
  maxWindowBytes: 4 * block,
  maxStreams: 8,
  maxAheadBytes: 64 * block,
};

class Shelf {
  readonly storage: MemoryStorage;
  readonly #metrics: MetricRegistry;
  /** Blocks, or parts of them, that were requested from the volumes. */
  reads = 0;

  constructor(storage: MemoryStorage, metrics: MetricRegistry) {
    this.storage = storage;
    this.#metrics = metrics;
    const { blocks } = storage.context;
    const read = blocks.read.bind(blocks);
    blocks.read = (...args) => {
      this.reads += 1;
      return read(...args);
    };
  }

  get ahead(): ReadAhead {
    return this.storage.context.readAhead as ReadAhead;
  }

  async put(key: string, bytes: Uint8Array): Promise<void> {
    await this.storage.store.put('data', key, { body: bodyOf(bytes), headers: { metadata: {} } });
  }

  async read(key: string, first: number, end: number): Promise<Buffer> {
    const range = { kind: 'from', first, last: end - 1 } as const;
    return readAll(await this.storage.store.get('data', key, { range }));
  }

  /** As a reader would make it known, without the reader's own read. */
  async observe(key: string, from: number, to: number): Promise<void> {
    const { version } = await findObject(this.storage.context, { bucket: 'data', key }, {});
    this.ahead.observe(version.record, { from, to }, { key });
  }

  /** How many of them the work took. */
  async readsOf(work: () => Promise<unknown>): Promise<number> {
    const before = this.reads;
    await work();
    return this.reads - before;
  }

  metric(name: string): number {
    const line = this.#metrics
      .print()
      .split('\n')
      .find((each) => each.startsWith(`copyset_read_ahead_${name} `) || each.startsWith(`copyset_read_ahead_${name}{`));
    return Number(line?.split(' ').at(-1) ?? 0);
  }
}

type ShelfOptions = Partial<MemoryStorageOptions> & { readonly schedule?: FaultSchedule };

async function openShelf({ schedule = new FaultSchedule({ seed: 1 }), ...options }: ShelfOptions = {}) {
  const metrics = new MetricRegistry();
  const storage = await startMemoryStorage({
    volumes: 3,
    readAhead: { metrics, limits },
    openVolume: async (id) =>
      withVolumeFaults(new MemoryVolume({ id, clock: systemClock }), { schedule, clock: systemClock }),
    ...options,
  });
  await storage.store.createBucket('data');
  return new Shelf(storage, metrics);
}

const content = seededRandom(3).bytes(16 * block);

describe('a reader in order', () => {
  test('finds the next data prefetched although the volumes are slow', async () => {
    const schedule = new FaultSchedule({ seed: 1, rates: { 'read:delay': 1 }, minDelayMs: 1, maxDelayMs: 5 });
    const shelf = await openShelf({ schedule });
    await shelf.put('epoch', content);
    const waits: number[] = [];
    for (let at = 0; at < content.byteLength; at += block) {
      const read = async () =>
        expect(await shelf.read('epoch', at, at + block)).toEqual(Buffer.from(content.subarray(at, at + block)));
      const before = shelf.metric('used_bytes_total');
      await read();
      waits.push(shelf.metric('used_bytes_total') - before);
      await shelf.ahead.settled();
    }
    expect(waits).toEqual([0, 0, ...Array.from({ length: 14 }, () => block)]);
    expect(shelf.metric('fetched_bytes_total')).toBe(14 * block);
    expect(shelf.reads).toBe(16);
    expect(shelf.metric('wasted_bytes_total')).toBe(0);
    expect(shelf.metric('used_ratio')).toBe(1);
  });

  test('waits for running fetches, so that each block is read once', async () => {
    const schedule = new FaultSchedule({ seed: 1, rates: { 'read:delay': 1 }, minDelayMs: 1, maxDelayMs: 5 });
    const shelf = await openShelf({ schedule });
    await shelf.put('epoch', content);
    for (let at = 0; at < content.byteLength; at += block) await shelf.read('epoch', at, at + block);
    await shelf.ahead.settled();
    expect(shelf.reads).toBe(16);
    expect(shelf.metric('used_bytes_total')).toBe(shelf.metric('fetched_bytes_total'));
    expect(shelf.metric('fetched_bytes_total')).toBeGreaterThanOrEqual(12 * block);
  });

  test('gets the right bytes for unaligned ranges of large blocks', async () => {
    const large = seededRandom(4).bytes(5 * KiB * KiB + 77);
    const readAhead = { metrics: new MetricRegistry() };
    const shelf = await openShelf({ readAhead, bucketDefaults: { blockBytes: 3 * KiB * KiB } });
    await shelf.put('large', large);
    const step = 300_001;
    for (let at = 0; at < large.byteLength; at += step) {
      const end = Math.min(at + step, large.byteLength);
      expect((await shelf.read('large', at, end)).equals(large.subarray(at, end))).toBe(true);
      await shelf.ahead.settled();
    }
    expect(shelf.reads).toBeLessThan(12); // 18 ranges were read
    expect(await shelf.readsOf(() => shelf.ahead.stop())).toBe(0);
    const printed = readAhead.metrics.print();
    const of = (name: string) => Number(new RegExp(`^copyset_read_ahead_${name} (.*)$`, 'm').exec(printed)?.[1]);
    expect(of('used_bytes_total')).toBeGreaterThan(0.75 * large.byteLength);
    expect(of('used_bytes_total') + of('wasted_bytes_total')).toBe(of('fetched_bytes_total'));
    expect(of('held_bytes')).toBe(0);
  });

  test('that stops early wastes the rest, which is counted', async () => {
    const shelf = await openShelf();
    await shelf.put('epoch', content);
    for (let at = 0; at < 4 * block; at += block) await shelf.read('epoch', at, at + block);
    await shelf.ahead.settled();
    await shelf.ahead.stop();
    expect(shelf.metric('wasted_bytes_total')).toBeGreaterThan(0);
    expect(shelf.metric('used_bytes_total') + shelf.metric('wasted_bytes_total')).toBe(
      shelf.metric('fetched_bytes_total'),
    );
  });
});

test('random reads and reads of whole objects do not prefetch', async () => {
  const shelf = await openShelf();
  await shelf.put('epoch', content);
  for (const at of [9, 2, 14, 5, 0, 12, 7]) {
    expect(await shelf.readsOf(() => shelf.read('epoch', at * block, (at + 1) * block))).toBe(1);
    await shelf.ahead.settled();
  }
  await readAll(await shelf.storage.store.get('data', 'epoch'));
  await shelf.ahead.settled();
  expect(shelf.metric('fetched_bytes_total')).toBe(0);
});

test('the start of a safetensors file prefetches the header, the first tensor the next ones', async () => {
  const shelf = await openShelf();
  const file = Buffer.from(content);
  const dataFrom = 3 * block;
  file.writeBigUInt64LE(BigInt(dataFrom - 8));
  await shelf.put('model.safetensors', file);
  await shelf.put('model.bin', seededRandom(5).bytes(16 * block));
  const headerReads = async (key: string) => {
    await shelf.read(key, 0, 8);
    await shelf.ahead.settled();
    return shelf.readsOf(() => shelf.read(key, 8, dataFrom));
  };
  expect(await headerReads('model.bin')).toBeGreaterThanOrEqual(3);
  expect(await headerReads('model.safetensors')).toBe(0);
  await shelf.read('model.safetensors', dataFrom, dataFrom + block);
  await shelf.ahead.settled();
  const usedBefore = shelf.metric('used_bytes_total');
  const tensor = await shelf.read('model.safetensors', dataFrom + block, dataFrom + 2 * block);
  expect(tensor).toEqual(file.subarray(dataFrom + block, dataFrom + 2 * block));
  expect(shelf.metric('used_bytes_total') - usedBefore).toBe(block);
});

test('reading a data set once does not evict hot blocks', async () => {
  const cache = new MemoryCache({ capacityBytes: 8 * (block + 2 * KiB) });
  const shelf = await openShelf({ cache });
  const hot = seededRandom(9).bytes(3 * block);
  await shelf.put('hot', hot);
  const readHot = async () =>
    expect(await readAll(await shelf.storage.store.get('data', 'hot'))).toEqual(Buffer.from(hot));
  await readHot();
  await readHot();
  for (const shard of [1, 2, 3]) {
    await shelf.put(`shard${shard}`, seededRandom(shard).bytes(16 * block));
    for (let at = 0; at < 16 * block; at += block) await shelf.read(`shard${shard}`, at, at + block);
    await shelf.ahead.settled();
    expect(await shelf.readsOf(readHot)).toBe(0);
  }
  expect(shelf.metric('used_bytes_total')).toBeGreaterThan(30 * block);
});

describe('under load and errors', () => {
  const askTwice = async (shelf: Shelf) => {
    await shelf.observe('epoch', 0, block);
    await shelf.observe('epoch', block, 2 * block);
  };
  const readRest = async (shelf: Shelf) =>
    expect(await shelf.read('epoch', 2 * block, 4 * block)).toEqual(
      Buffer.from(content.subarray(2 * block, 4 * block)),
    );

  test('readers do not see errors of prefetching', async () => {
    const schedule = new FaultSchedule({ seed: 1, rates: { 'read:error': 1 } });
    const shelf = await openShelf({ schedule });
    await shelf.put('epoch', content);
    await askTwice(shelf);
    await shelf.ahead.settled();
    expect(shelf.metric('dropped_total')).toBeGreaterThan(0);
    schedule.pause();
    await readRest(shelf);
    expect(shelf.metric('used_bytes_total')).toBe(0);
  });

  test('nothing is prefetched while request bodies use the memory', async () => {
    const shelf = await openShelf({ memoryBytes: KiB * KiB });
    await shelf.put('epoch', content);
    const body = await shelf.storage.context.memory.acquire(600 * KiB);
    expect(
      await shelf.readsOf(async () => {
        await askTwice(shelf);
        await shelf.ahead.settled();
      }),
    ).toBe(0);
    expect(shelf.metric('dropped_total')).toBeGreaterThan(0);
    body.release();
    await readRest(shelf);
  });

  test('pieces that do not fit are dropped, running fetches are not', async () => {
    const shelf = await openShelf({ memoryBytes: 8 * 5 * block });
    await shelf.put('epoch', content);
    for (let at = 0; at < 8 * block; at += block) {
      await shelf.observe('epoch', at, at + block);
      await shelf.ahead.settled();
      expect(shelf.metric('held_bytes')).toBeLessThanOrEqual(5 * block);
    }
    expect(shelf.metric('wasted_bytes_total')).toBeGreaterThan(0);
  });

  test('a stop ends hung fetches and starts no new ones', async () => {
    const schedule = new FaultSchedule({ seed: 1, rates: { 'read:hang': 1 } });
    const shelf = await openShelf({ schedule });
    await shelf.put('epoch', content);
    await askTwice(shelf);
    await expect.poll(() => shelf.reads, { interval: 5 }).toBeGreaterThan(0);
    await shelf.ahead.stop();
    schedule.pause();
    expect(await shelf.readsOf(() => askTwice(shelf))).toBe(0);
    await readRest(shelf);
  });

  test('an aborted reader stops waiting', async () => {
    const schedule = new FaultSchedule({ seed: 1, rates: { 'read:hang': 1 } });
    const shelf = await openShelf({ schedule });
    await shelf.put('epoch', content);
    await askTwice(shelf);
    await systemClock.sleep(5);
    const abort = new AbortController();
    const range = { kind: 'from', first: 2 * block, last: 3 * block - 1 } as const;
    const reading = readAll(await shelf.storage.store.get('data', 'epoch', { range, signal: abort.signal }));
    abort.abort();
    await expect(reading).rejects.toMatchObject({ code: 'request.aborted' });
    await shelf.ahead.stop();
  });
});
