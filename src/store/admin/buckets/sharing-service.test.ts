import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { seededRandom } from '../../../base/random.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { nameOfDigest } from '../../../contracts/storage/block-name.ts';
import { DistinctBytes, sharingService } from './sharing-service.ts';

test('blocks that the current objects under the prefix share count once', async () => {
  const storage = await startMemoryStorage({ volumes: 3 });
  const { store } = storage;
  const random = seededRandom(1);
  await store.createBucket('models');
  await store.changeBucket('models', { versioning: 'enabled' });
  const put = (key: string, ...pieces: Uint8Array[]) =>
    store.put('models', key, { headers: { metadata: {} }, body: bodyOf(Buffer.concat(pieces)) });
  const common = random.bytes(320 * KiB);
  await put('a/1', random.bytes(KiB));
  await put('a/1', common, random.bytes(100));
  await put('a/2', common, random.bytes(50));
  await put('a/deleted', random.bytes(KiB));
  await store.delete('models', 'a/deleted');
  await put('b', random.bytes(KiB));
  const service = sharingService(storage);
  expect(await service.measureSharing({ bucket: 'models', prefix: 'a/' })).toEqual({
    objects: 2,
    bytes: 640 * KiB + 150,
    distinctBytes: 320 * KiB + 150,
    isEstimate: false,
    isAll: true,
  });
  const first = await service.measureSharing({ bucket: 'models', prefix: '', countAtMost: 2 });
  expect(first).toMatchObject({ objects: 1, isAll: false });
});

test('a sample of many blocks of very different sizes gives a close estimate', () => {
  const random = seededRandom(2);
  const blocks = Array.from({ length: 30_000 }, (_, index) => ({
    name: nameOfDigest(random.bytes(32)),
    bytes: 1 + random.integer(index % 3 === 0 ? 8 * MiB : KiB),
  }));
  const distinct = new DistinctBytes(4_096);
  for (const block of [...blocks, ...blocks.slice(10_000)]) distinct.add(block);
  expect(distinct.isEstimate).toBe(true);
  expect(distinct.total() / blocks.reduce((sum, { bytes }) => sum + bytes, 0)).toBeCloseTo(1, 1);
});
