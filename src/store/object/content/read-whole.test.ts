import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { seededRandom } from '../../../base/random.ts';
import { MemoryCache } from '../../cache/memory-cache.ts';

/** B of the buckets here. */
const block = 16 * 1024;

async function storageWith(bytes: Uint8Array) {
  const storage = await startMemoryStorage({ volumes: 4, cache: new MemoryCache({ capacityBytes: 2 ** 22 }) });
  await storage.store.createBucket('models');
  await storage.store.put('models', 'weights', { body: bodyOf(bytes), headers: { metadata: {} } });
  return storage;
}

test.each([block, 20 * block])('%d bytes: data in one block is read as one piece', async (length) => {
  const bytes = seededRandom(length).bytes(length);
  const { store, context } = await storageWith(bytes);
  const middle = { kind: 'from', first: length / 2, last: length / 2 } as const;
  await readAll(await store.get('models', 'weights', { range: middle })); // the manifest is known from now on
  const ranges = [
    [0, block - 1, true],
    [length - 100, length - 1, true],
    [length - block - 1, length - 1, false],
  ] as const;
  for (const [first, last, isOfOneBlock] of ranges.filter(([from]) => from >= 0)) {
    for (const _ of ['from a volume', 'from memory']) {
      const piece = await (await store.get('models', 'weights', { range: { kind: 'from', first, last } })).whole();
      expect(piece !== undefined).toBe(isOfOneBlock);
      if (piece === undefined || 'span' in piece) continue;
      expect(Buffer.compare(piece.bytes, bytes.subarray(first, last + 1))).toBe(0);
      expect(context.memory.inUse).toBe(last + 1 - first);
      piece.release();
    }
  }
  expect(context.memory.inUse).toBe(0);
});

test('it is available immediately after the first read if there is free memory; an empty object has none', async () => {
  const { store, context } = await storageWith(seededRandom(1).bytes(block));
  const whole = async () => ({ piece: (await store.get('models', 'weights')).whole() });
  const first = await whole();
  expect(first.piece).toBeInstanceOf(Promise);
  (await first.piece)?.release();
  const all = context.memory.tryAcquire(context.memory.maxBytes);
  const waiting = await whole();
  expect(waiting.piece).toBeInstanceOf(Promise);
  all?.release();
  (await waiting.piece)?.release();
  expect((await whole()).piece).toMatchObject({ bytes: { byteLength: block } });
  await store.put('models', 'weights', { body: bodyOf(new Uint8Array(0)), headers: { metadata: {} } });
  expect((await whole()).piece).toBeUndefined();
});
