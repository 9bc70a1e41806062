import { describe, expect, it } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { isCopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { countQueuedRepairs } from '../catalog/repair-queue.ts';
import { processRepairQueue } from '../replica/repair-queued.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';

const noHeaders = { metadata: {} };
/** B of the buckets here. */
const block = 16 * 1024;

async function storageWithBucket(): Promise<MemoryStorage> {
  const storage = await startMemoryStorage({ volumes: 4 });
  await storage.store.createBucket('models');
  return storage;
}

async function putBytes(storage: MemoryStorage, key: string, bytes: Uint8Array) {
  return storage.store.put('models', key, { body: bodyOf(bytes), headers: noHeaders });
}

describe('the object store over memory drivers', () => {
  it.each([0, 1, block, block + 1, 20 * block + 7])('gives back %d bytes unchanged', async (length) => {
    const storage = await storageWithBucket();
    const bytes = seededRandom(length).bytes(length);
    await putBytes(storage, 'weights', bytes);
    const reader = await storage.store.get('models', 'weights');
    expect(reader.info.bytes).toBe(length);
    expect(Buffer.compare(await readAll(reader), bytes)).toBe(0);
  });

  it('serves ranges across blocks and through a manifest', async () => {
    const storage = await storageWithBucket();
    const bytes = seededRandom(7).bytes(18 * block);
    await putBytes(storage, 'weights', bytes);
    for (const [first, last] of [
      [0, 0],
      [block - 1, block],
      [5 * block + 3, 9 * block],
      [17 * block, 18 * block - 1],
    ] as const) {
      const reader = await storage.store.get('models', 'weights', { range: { kind: 'from', first, last } });
      expect(Buffer.compare(await readAll(reader), bytes.subarray(first, last + 1))).toBe(0);
    }
  });

  it('completes uploads from parts in order and deletes the parts', async () => {
    const storage = await storageWithBucket();
    const id = await storage.store.createUpload('models', 'big', { headers: noHeaders });
    const path = { bucket: 'models', key: 'big', id };
    const pieces = [seededRandom(1).bytes(6 * block), seededRandom(2).bytes(5 * block), seededRandom(3).bytes(10)];
    const parts = [];
    for (const [index, piece] of pieces.entries())
      parts.push(await storage.store.putPart(path, index + 1, bodyOf(piece)));
    const info = await storage.store.completeUpload(path, {
      parts: parts.map(({ number, etag }) => ({ number, etag })),
    });
    expect(info.etag).toMatch(/-3$/);
    expect(Buffer.compare(await readAll(await storage.store.get('models', 'big')), Buffer.concat(pieces))).toBe(0);
    await expect(storage.store.abortUpload(path)).rejects.toSatisfy((error) => isCopysetError(error, 'not_found'));
  });

  it('never serves a damaged copy, and repairs it', async () => {
    const storage = await storageWithBucket();
    const bytes = seededRandom(4).bytes(3 * block);
    await putBytes(storage, 'weights', bytes);
    const volumes = storage.registry.all().map(({ volume }) => volume as MemoryVolume);
    for (const volume of volumes.slice(0, 2)) {
      for (const { address } of await volume.list({ limit: 100 }))
        volume.corrupt(address, (stored) => stored.map((byte, at) => (at === 500 ? byte ^ 1 : byte)));
    }
    for (let reads = 0; reads < 8; reads++)
      expect(Buffer.compare(await readAll(await storage.store.get('models', 'weights')), bytes)).toBe(0);
    await storage.settle();
    expect(await countQueuedRepairs(storage.kv)).toBeGreaterThan(0);
    await processRepairQueue({ ...storage.repair, kv: storage.kv }, async () => undefined);
    expect(await countQueuedRepairs(storage.kv)).toBe(0);
  });

  it('deletes only unreferenced blocks, in two phases', async () => {
    const storage = await startMemoryStorage({ volumes: 3, graceMs: 0 });
    await storage.store.createBucket('models');
    await putBytes(storage, 'kept', seededRandom(5).bytes(2 * block));
    await putBytes(storage, 'gone', seededRandom(6).bytes(2 * block));
    await storage.store.delete('models', 'gone');
    await new Promise((resolve) => setTimeout(resolve, 2));
    expect(await storage.collector.collect()).toMatchObject({ trashed: 2, purged: 0 });
    expect(await storage.collector.collect()).toMatchObject({ trashed: 0, purged: 2 });
    expect(await storage.repair.inventory.countCopies()).toBe(6);
    await readAll(await storage.store.get('models', 'kept'));
  });

  it('lists keys by bytes, with common prefixes and pages without gaps', async () => {
    const storage = await storageWithBucket();
    const keys = ['a', 'a/b', 'a/c', 'b', 'é', 'ﬁ', '😀', 'z/', 'z/y'];
    for (const key of keys) await putBytes(storage, key, new Uint8Array(1));
    const query = { prefix: '', delimiter: '', after: '', limit: 1000 };
    const page = await storage.store.list('models', query);
    expect(page.objects.map(({ key }) => key)).toEqual(
      keys.toSorted((left, right) => Buffer.compare(Buffer.from(left), Buffer.from(right))),
    );
    const seen: string[] = [];
    for (let after: string | undefined = ''; after !== undefined;) {
      const part = await storage.store.list('models', { ...query, delimiter: '/', after, limit: 1 });
      seen.push(...part.objects.map(({ key }) => key), ...part.commonPrefixes);
      after = part.next;
    }
    expect(seen).toEqual(['a', 'a/', 'b', 'z/', 'é', 'ﬁ', '😀']);
  });
});
