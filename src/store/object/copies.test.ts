import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { present } from '../../base/assert.ts';

const [source, target] = [
  { bucket: 'bucket', key: 'source' },
  { bucket: 'bucket', key: 'target' },
];

/** Stores an object of one block on three volumes. */
async function storeWithSource() {
  const storage = await startMemoryStorage({ volumes: 3 });
  await storage.store.createBucket('bucket');
  const content = randomBytes(10_000);
  await storage.store.put('bucket', 'source', { body: bodyOf(content), headers: { metadata: {} } });
  const volumes = storage.registry.answering();
  const { address } = present((await volumes[0]?.list({ limit: 1 }))?.[0], 'the block');
  return { store: storage.store, content, volumes, address };
}

test('a copy fences the deletes that were decided before it', async () => {
  const { store, content, volumes, address } = await storeWithSource();
  const deletes = await Promise.all(volumes.map(async (volume) => ({ volume, token: await volume.deleteToken() })));
  await store.copy(source, target);
  for (const { volume, token } of deletes) expect(await volume.delete(address, { token })).toBe(false);
  expect((await readAll(await store.get('bucket', 'target'))).equals(content)).toBe(true);
});

test('a copy restores the copies of a block that volumes lack, and fails if all lack it', async () => {
  const { store, volumes, address } = await storeWithSource();
  const deleteFrom = async (count: number) => {
    for (const volume of volumes.slice(0, count)) await volume.delete(address, { token: await volume.deleteToken() });
  };
  await deleteFrom(2);
  await store.copy(source, target);
  expect(volumes.map(({ blocks }) => blocks)).toEqual([1, 1, 1]);
  await deleteFrom(3);
  await expect(store.copy(source, target)).rejects.toMatchObject({ code: 'block.unavailable' });
});
