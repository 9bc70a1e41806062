import { setImmediate as nextIteration } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import {
  type MemoryStorage,
  type MemoryStorageOptions,
  startMemoryStorage,
} from '../../../../test/support/memory-storage.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { seededRandom } from '../../../base/random.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { MemoryVolume } from '../../volume/memory/memory-volume.ts';

const blockBytes = 16 * 1024;
const content = seededRandom(1).bytes(96 * blockBytes);

let storage: MemoryStorage;
/** The volumes' reads. Each one advances the clock by `ms`, and they fail from the number `failsFrom` on. */
let reads: { ms: number; failsFrom: number; count: number; running: number; maxRunning: number };
let nowMs = 0;

class SlowVolume extends MemoryVolume {
  override async read(...args: Parameters<MemoryVolume['read']>) {
    const number = reads.count++;
    reads.maxRunning = Math.max(reads.maxRunning, ++reads.running);
    await nextIteration();
    nowMs += reads.ms;
    reads.running -= 1;
    if (number >= reads.failsFrom) throw new CopysetError('block.damaged', 'planted');
    return super.read(...args);
  }
}

async function start(options: Partial<MemoryStorageOptions> = {}): Promise<void> {
  reads = { ms: 5, failsFrom: Number.POSITIVE_INFINITY, count: 0, running: 0, maxRunning: 0 };
  storage = await startMemoryStorage({
    volumes: 4,
    clock: { ...systemClock, monotonicMs: () => nowMs },
    openVolume: async (id) => new SlowVolume({ id, clock: systemClock }),
    bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes },
    ...options,
  });
  await storage.store.createBucket('models');
  await storage.store.put('models', 'weights', { body: bodyOf(content), headers: { metadata: {} } });
}

afterEach(() => expect.poll(() => storage.context.memory.inUse).toBe(0));

/** Checks every byte. `onBlock` gets the number of each block; the download stops if it returns false. */
async function download(onBlock: (number: number) => unknown = () => true, signal?: AbortSignal): Promise<number> {
  let at = 0;
  for await (const buffer of (await storage.store.get('models', 'weights', { signal })).buffers) {
    const { bytes } = buffer;
    expect(Buffer.compare(bytes, content.subarray(at, at + bytes.byteLength))).toBe(0);
    at += bytes.byteLength;
    buffer.release();
    if ((await onBlock(at / blockBytes)) === false) break;
  }
  return at;
}

test('a download that waits for volumes reads many blocks at once', async () => {
  await start();
  expect(await download()).toBe(content.byteLength);
  expect(reads.maxRunning).toBeGreaterThanOrEqual(16);
});

test('a download that does not wait reads one block ahead', async () => {
  await start();
  reads.ms = 0;
  await download();
  expect(reads.maxRunning).toBe(2);
});

test('a download from overloaded volumes does not make their queues longer', async () => {
  await start();
  reads.ms = 1_000;
  await download();
  expect(reads.maxRunning).toBe(2);
});

test('the window shrinks when the client becomes slower than the volumes', async () => {
  await start();
  const held: number[] = [];
  await download(async (number) => {
    if (number < 3) return;
    await nextIteration();
    await nextIteration();
    // The block that is being sent counts three times: itself, as a slice, and as ciphertext.
    held.push(storage.context.memory.inUse / blockBytes - 3);
  });
  expect(Math.max(...held)).toBeGreaterThan(4);
  expect(held[70]).toBe(1);
});

test('a window leaves half of the memory to others', async () => {
  await start({ memoryBytes: 16 * blockBytes });
  await download();
  expect(reads.maxRunning).toBe(8);
});

test('a window gives up its memory for a block that is only partly in the page cache', async () => {
  const bucketDefaults = { copies: 1, writeQuorum: 1, blockBytes: 2 * MiB };
  await start({ memoryBytes: 24 * MiB, smallBytes: MiB, reservedForSmallBytes: 3 * MiB, bucketDefaults });
  const large = Buffer.alloc(32 * MiB);
  await storage.store.put('models', 'large', { body: bodyOf(large), headers: { metadata: {} } });
  // The eighth block appears to be in the page cache, but cannot be read there.
  let probes = 0;
  storage.context.blocks.fileRange = (_, { from, to }) => {
    const span = { fd: -1, position: 0, bytes: to - from };
    const chunks = { span, chunkBytes: 64 * KiB, table: new Uint8Array() };
    return ++probes === 8 ? { span, chunks, isDirect: false, release: () => undefined } : undefined;
  };
  const requester = { key: 'key', team: 'team', address: 'address' };
  const received = (await readAll(await storage.store.get('models', 'large', { requester }))).byteLength;
  expect(received).toBe(large.byteLength);
});

test('the permits of reads grow with the number of volumes', async () => {
  await start({ permitBytes: 2 * blockBytes });
  await download();
  expect(reads.maxRunning).toBe(8);
});

test('many downloads finish with little memory', async () => {
  await start({ memoryBytes: 12 * blockBytes, permitBytes: blockBytes });
  const sizes = await Promise.all(Array.from({ length: 8 }, () => download()));
  expect(new Set(sizes)).toEqual(new Set([content.byteLength]));
});

test('a large window is released if the client leaves, the call is aborted, or a block is unreadable', async () => {
  await start();
  expect(await download((number) => number < 20)).toBe(20 * blockBytes);
  const stop = new AbortController();
  await expect(download((number) => (number === 20 ? stop.abort() : undefined), stop.signal)).rejects.toMatchObject({
    code: 'request.aborted',
  });
  reads.failsFrom = reads.count + 30;
  await expect(download()).rejects.toMatchObject({ code: 'block.unavailable' });
});
