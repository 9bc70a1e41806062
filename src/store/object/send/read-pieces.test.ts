import { mkdtemp, open, readdir, readFile, readlink, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import { newFileVolume, sentParts } from '../../../../test/support/file-volumes.ts';
import { forgetPage, forgetPages } from '../../../../test/support/forget-pages.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { readsAtOnce } from '../../../../test/support/reads-at-once.ts';
import { BlockMemory } from '../../../base/memory/block-memory.ts';
import { seededRandom } from '../../../base/random.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { scanRepairQueue } from '../../catalog/repair-queue.ts';
import type { FilePiece } from '../../replica/piece.ts';
import { maxSliceBytes, minSliceBytes } from '../../replica/piece.ts';

const blockBytes = 8 * maxSliceBytes;
const buffers = 16;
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
  async function sliceSizesOf(pieces: AsyncIterable<PooledBuffer>, first = 0): Promise<number[]> {
    const sizes: number[] = [];
    let at = first;
    for await (const piece of pieces) {
      const { bytes } = piece;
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

  async function volumeReadFirst(): Promise<VolumeId> {
    const pieces = (await get()).pieces()[Symbol.asyncIterator]();
    const piece = (await pieces.next()).value as FilePiece;
    const path = await readlink(`/proc/self/fd/${piece.span.fd}`);
    piece.release();
    await pieces.return?.();
    return storage.registry.all().find(({ entry }) => path.includes(entry.id))?.entry.id as VolumeId;
  }

  async function expectContent(): Promise<void> {
    expect(Buffer.compare(await readAll(await get()), content)).toBe(0);
    expect(storage.context.memory.inUse).toBe(0);
  }

  test('is returned in small verified buffers', async () => {
    await start(1);
    const full = new Array<number>(buffers - 1).fill(maxSliceBytes);
    expect(await sliceSizesOf((await get()).buffers)).toEqual([...full, maxSliceBytes - 12_345]);
    const ranged = [maxSliceBytes - 100, maxSliceBytes, 100];
    expect(await sliceSizesOf((await get(100, 2 * maxSliceBytes + 99)).buffers, 100)).toEqual(ranged);
  });

  test('is followed by data that must be read from disk', async () => {
    await start(1);
    const pieces = (await get()).buffers[Symbol.asyncIterator]();
    ((await pieces.next()).value as PooledBuffer).release();
    for (const { entry } of storage.registry.all()) (await segmentPaths(entry.id)).forEach(forgetPages);
    expect(await sliceSizesOf({ [Symbol.asyncIterator]: () => pieces }, maxSliceBytes)).toHaveLength(buffers - 1);
  });

  test.each([0, maxSliceBytes])(
    'is followed by data from disk after a wait, if only %d bytes are free',
    async (freeBytes) => {
      await start(1);
      const { memory } = storage.context;
      const pieces = (await get(0, blockBytes - 1)).buffers[Symbol.asyncIterator]();
      ((await pieces.next()).value as PooledBuffer).release();
      for (const { entry } of storage.registry.all()) (await segmentPaths(entry.id)).forEach(forgetPages);
      const othersBytes = memory.capacity - memory.inUse - freeBytes;
      const others = memory.tryAcquire(othersBytes);
      const sizes = sliceSizesOf({ [Symbol.asyncIterator]: () => pieces }, maxSliceBytes);
      await expect.poll(() => memory.waiting).toBe(1);
      // Downloads that held memory while they wait could block each other forever.
      expect(memory.inUse).toBe(othersBytes);
      others?.release();
      expect(await sizes).toHaveLength(buffers / 2 - 1);
    },
  );

  test.for(['before', 'during'])(
    'is complete if a page of its block leaves the cache %s the download',
    async (when, { skip }) => {
      await start(1);
      const { path, position } = await placeOf(storage.registry.all()[0]?.entry.id as VolumeId, blockBytes - 10_000);
      const pieces = (await get()).buffers[Symbol.asyncIterator]();
      const first = when === 'during' ? maxSliceBytes : 0;
      if (first > 0) ((await pieces.next()).value as PooledBuffer).release();
      const isForgotten = forgetPage(path, position);
      const sizes = await sliceSizesOf({ [Symbol.asyncIterator]: () => pieces }, first);
      skip(!isForgotten, 'this kernel keeps pages in larger units');
      expect(sizes.reduce((sum, bytes) => sum + bytes, first)).toBe(content.byteLength);
      await storage.settle();
      expect(await Array.fromAsync(scanRepairQueue(storage.kv))).toEqual([]);
    },
  );

  test('is never sent directly from its file', async () => {
    await start(1);
    for (const _ of [1, 2]) expect((await sentParts(await get())).kinds).toEqual(['buffer']);
  });

  test('costs a stalled reader the memory for one slice and its ciphertext', async () => {
    await start(1);
    for await (const _ of (await get()).buffers) {
      expect(storage.context.memory.inUse).toBe(2 * maxSliceBytes);
      break;
    }
  });

  test('waits for memory like other reads, and then comes in smaller slices', async () => {
    await start(1);
    const { memory } = storage.context;
    const all = memory.tryAcquire(memory.maxBytes);
    const sizes = sliceSizesOf((await get()).buffers);
    await expect.poll(() => memory.waiting).toBe(1);
    all?.release();
    expect((await sizes)[0]).toBe(minSliceBytes);
  });

  test.each([100_000, maxSliceBytes + 300_000])(
    'is continued from another copy after damage at %d, and only the bad one is queued for repair',
    async (at) => {
      await start(2);
      const bad = await volumeReadFirst();
      await damage(bad, at);
      await readEachCopy();
      await expectContent();
      await storage.settle();
      expect(await Array.fromAsync(scanRepairQueue(storage.kv), ({ record }) => record.volumes)).toEqual([[bad]]);
    },
  );

  test('is complete if the copies are damaged in different chunks', async () => {
    await start(2);
    const [one, other] = storage.registry.all().map(({ entry }) => entry.id) as [VolumeId, VolumeId];
    await damage(one, maxSliceBytes + 300_000);
    await damage(other, 100_000);
    await readEachCopy();
    await expectContent();
  });

  test('is not returned if every copy is damaged in the same chunk', async () => {
    await start(2);
    for (const { entry } of storage.registry.all()) await damage(entry.id, maxSliceBytes + 300_000);
    await readEachCopy();
    await expect(sliceSizesOf((await get()).buffers)).rejects.toMatchObject({ code: 'block.unavailable' });
    // The client's next attempt fails before its first byte, so the response can say why.
    await expect((await get()).buffers[Symbol.asyncIterator]().next()).rejects.toMatchObject({
      code: 'block.unavailable',
    });
    expect(storage.context.memory.inUse).toBe(0);
  });

  test('releases its memory when the reader stops', async () => {
    await start(1);
    for (const drawn of [0, 1, 2, 5]) {
      const pieces = (await get()).buffers[Symbol.asyncIterator]();
      for (let index = 0; index < drawn; index++) ((await pieces.next()).value as PooledBuffer).release();
      await pieces.return?.();
      await new Promise(setImmediate);
      expect(storage.context.memory.inUse).toBe(0);
    }
  });
});
