import { mkdtemp, open, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { newFileVolume } from '../../../../test/support/file-volumes.ts';
import { forgetPage, forgetPages } from '../../../../test/support/forget-pages.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { readsAtOnce } from '../../../../test/support/reads-at-once.ts';
import { BlockMemory } from '../../../base/block-memory.ts';
import type { VolumeId } from '../../../base/ids.ts';
import { seededRandom } from '../../../base/random.ts';
import { scanRepairQueue } from '../../catalog/repair-queue.ts';
import type { Piece, PooledBuffer } from '../store.ts';
import { maxUnreservedBytes, residentBufferBytes } from './resident-buffers.ts';

const blockBytes = 4 * residentBufferBytes;
const buffers = 8;
/** A block, and most of another. */
const content = seededRandom(5).bytes(2 * blockBytes - 12_345);

describe.runIf(readsAtOnce())('if every read is verified, data in the page cache', () => {
  let root: string;
  let storage: MemoryStorage;

  async function start(copies: number): Promise<void> {
    const blockMemory = new BlockMemory({ budgetBytes: 2 ** 22 });
    storage = await startMemoryStorage({
      volumes: copies,
      blockMemory,
      verifiedMs: 0,
      openVolume: (id) => newFileVolume(join(root, id), id, blockMemory),
      bucketDefaults: { copies, writeQuorum: copies, blockBytes },
    });
    await storage.store.createBucket('bucket');
    await storage.store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
    await readEachCopy();
  }

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'copyset-resident-'));
  });
  afterEach(async () => {
    for (const { volume } of storage.registry.all()) await volume?.close();
    await rm(root, { recursive: true });
  });

  /** Now all of them are in memory, in segments that are open. */
  async function readEachCopy(): Promise<void> {
    for (const { volume } of storage.registry.all())
      for (const { address } of (await volume?.list({ limit: 10 })) ?? []) await volume?.read(address);
  }

  const get = (first = 0, last = content.byteLength - 1) =>
    storage.store.get('bucket', 'key', { range: { kind: 'from', first, last } });

  /** Their sizes, each given back before the next is drawn. */
  async function slabsOf(pieces: AsyncIterable<Piece>, first = 0): Promise<number[]> {
    const sizes: number[] = [];
    let at = first;
    for await (const piece of pieces) {
      const { bytes } = piece as PooledBuffer;
      expect(Buffer.compare(bytes, content.subarray(at, at + bytes.byteLength))).toBe(0);
      at += bytes.byteLength;
      sizes.push(bytes.byteLength);
      piece.release();
    }
    expect(storage.context.memory.inUse).toBe(0);
    return sizes;
  }

  async function segmentPaths(id: VolumeId): Promise<string[]> {
    const names = await readdir(join(root, id, 'segments'));
    return names.filter((name) => name.endsWith('.seg')).map((name) => join(root, id, 'segments', name));
  }

  /** Where a byte of the content lies on the disk of a volume. */
  async function placeOf(id: VolumeId, at: number): Promise<{ path: string; position: number }> {
    const [path] = (await segmentPaths(id)) as [string];
    return { path, position: (await readFile(path)).indexOf(content.subarray(at, at + 100)) };
  }

  async function damage(id: VolumeId, at: number): Promise<void> {
    const { path, position } = await placeOf(id, at);
    const file = await open(path, 'r+');
    await file.write(Buffer.of((content[at] as number) ^ 1), 0, 1, position);
    await file.close();
  }

  test('is returned in small verified buffers', async () => {
    await start(1);
    const full = new Array<number>(buffers - 1).fill(residentBufferBytes);
    expect(await slabsOf((await get()).pieces)).toEqual([...full, residentBufferBytes - 12_345]);
    const ranged = [residentBufferBytes - 100, residentBufferBytes, 100];
    expect(await slabsOf((await get(100, 2 * residentBufferBytes + 99)).pieces, 100)).toEqual(ranged);
  });

  test('is available immediately if it is in one buffer and not small', async () => {
    await start(1);
    const bytesNow = async (first: number, last: number) => {
      const piece = (await get(first, last)).whole();
      if (!(piece instanceof Promise)) piece?.release();
      return (piece as PooledBuffer | undefined)?.bytes.byteLength;
    };
    expect(await bytesNow(0, residentBufferBytes - 1)).toBe(residentBufferBytes);
    expect(await bytesNow(blockBytes, blockBytes + 99_999)).toBe(100_000);
    expect(await bytesNow(1, residentBufferBytes)).toBeUndefined();
    expect(storage.context.memory.inUse).toBe(0);
  });

  test('is followed by data that must be read from disk', async () => {
    await start(1);
    const pieces = (await get()).pieces[Symbol.asyncIterator]();
    const { value: first } = (await pieces.next()) as { value: PooledBuffer };
    for (const { entry } of storage.registry.all()) (await segmentPaths(entry.id)).forEach(forgetPages);
    first.release();
    const rest = { [Symbol.asyncIterator]: () => pieces };
    const sizes = await slabsOf(rest, residentBufferBytes);
    expect(sizes[0]).toBe(blockBytes - residentBufferBytes);
    expect(await slabsOf((await get()).pieces)).toHaveLength(2); // what had left already is read from the disk
    expect(await slabsOf((await get()).pieces)).toHaveLength(buffers);
  });

  test('is followed by small reads from disk if there is no memory for the rest of its block', async () => {
    await start(1);
    const { memory } = storage.context;
    const pieces = (await get(0, blockBytes - 1)).pieces[Symbol.asyncIterator]();
    ((await pieces.next()).value as PooledBuffer).release();
    for (const { entry } of storage.registry.all()) (await segmentPaths(entry.id)).forEach(forgetPages);
    using _ = memory.tryAcquire(memory.capacity - residentBufferBytes);
    const second = (await pieces.next()).value as PooledBuffer;
    expect(Buffer.compare(second.bytes, content.subarray(residentBufferBytes, 2 * residentBufferBytes))).toBe(0);
    second.release();
    await pieces.return?.();
  });

  test('is followed by reads from disk even if other downloads hold all memory', async () => {
    await start(1);
    const { memory } = storage.context;
    const pieces = (await get(0, blockBytes - 1)).pieces[Symbol.asyncIterator]();
    ((await pieces.next()).value as PooledBuffer).release();
    for (const { entry } of storage.registry.all()) (await segmentPaths(entry.id)).forEach(forgetPages);
    using _ = memory.tryAcquire(memory.capacity);
    const rest = await Array.fromAsync(
      { [Symbol.asyncIterator]: () => pieces },
      (each) => (each as PooledBuffer).bytes,
    );
    expect(Math.max(...rest.map((bytes) => bytes.byteLength))).toBe(maxUnreservedBytes);
    expect(Buffer.compare(Buffer.concat(rest), content.subarray(residentBufferBytes, blockBytes))).toBe(0);
  });

  test('is read as a whole if its end is not in the page cache', async ({ skip }) => {
    await start(1);
    const { path, position } = await placeOf(storage.registry.all()[0]?.entry.id as VolumeId, blockBytes - 1000);
    if (!forgetPage(path, position)) skip('this kernel keeps pages in larger pieces');
    const sizes = await slabsOf((await get()).pieces);
    expect(sizes.slice(0, 2)).toEqual([blockBytes, residentBufferBytes]);
  });

  test('waits for memory like other reads', async () => {
    await start(1);
    const all = storage.context.memory.tryAcquire(storage.context.memory.maxBytes);
    expect((await get(0, 99_999)).whole()).toBeUndefined();
    const pieces = (await get()).pieces[Symbol.asyncIterator]();
    const first = pieces.next();
    await new Promise(setImmediate);
    all?.release();
    expect(((await first).value as PooledBuffer).bytes.byteLength).toBe(blockBytes);
    ((await first).value as PooledBuffer).release();
    await pieces.return?.();
    await expect.poll(() => storage.context.memory.inUse).toBe(0); // prefetched buffers are released too
  });

  test('is never returned damaged: another copy is read and the bad one is queued for repair', async () => {
    await start(2);
    const [one, other] = storage.registry.all().map(({ entry }) => entry.id) as [VolumeId, VolumeId];
    await damage(one, residentBufferBytes + 300_000);
    await damage(other, 100_000);
    await readEachCopy();
    await slabsOf((await get()).pieces);
    await storage.settle();
    const queued = await Array.fromAsync(scanRepairQueue(storage.kv), ({ record }) => record.volumes);
    expect([[one], [other]]).toContainEqual(queued.flat()); // the one that was read first
  });

  test('is not returned if every copy is damaged in the same chunk', async () => {
    await start(2);
    for (const { entry } of storage.registry.all()) await damage(entry.id, residentBufferBytes + 300_000);
    await readEachCopy();
    await expect(slabsOf((await get()).pieces)).rejects.toMatchObject({ code: 'block.unavailable' });
    expect(storage.context.memory.inUse).toBe(0);
  });

  test('releases its memory when the reader stops', async () => {
    await start(1);
    for (const drawn of [0, 1, 2, 5]) {
      const pieces = (await get()).pieces[Symbol.asyncIterator]();
      for (let index = 0; index < drawn; index++) ((await pieces.next()).value as PooledBuffer).release();
      await pieces.return?.();
      await new Promise(setImmediate);
      expect(storage.context.memory.inUse).toBe(0);
    }
  });
});
