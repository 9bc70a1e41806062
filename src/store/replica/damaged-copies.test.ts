import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../../test/support/replicated-blocks.ts';
import { present } from '../../base/assert.ts';
import { concatBytes } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import { KnownDamage } from '../volume/known-damage.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { readBlockChunks, readBlockRange, readWholeBlock } from '../volume/read-block.ts';
import { sealAt, toStoredForm } from '../volume/stored-form.ts';
import { Comparison } from './compare-partitions.ts';
import { isOnlyOn } from './readability.ts';
import { repairBlock } from './repair-block.ts';

const content = seededRandom(1).bytes(100_000);
const damaged = { code: 'block.damaged' };

/** Stores a block on two volumes, and lets a read find that one copy is bad. */
async function withFinding(kind: 'flipped' | 'wrong' | 'mistaken' = 'flipped') {
  const disks: MemoryVolume[] = [];
  const storage = await startMemoryStorage({
    volumes: 2,
    bucketDefaults: { copies: 2, writeQuorum: 2, blockBytes: 2 ** 20 },
    openVolume: async (id) => {
      const disk = new MemoryVolume({ id, clock: systemClock });
      disks.push(disk);
      return new KnownDamage().watch(disk);
    },
  });
  const put = (key: string) => storage.store.put('models', key, { body: bodyOf(content), headers: noHeaders });
  await storage.store.createBucket('models');
  await put('first');
  const address = present((await listBlocks(storage))[0], 'a block');
  const disk = present(disks[0], 'a disk');
  const volume = present(storage.registry.volume(disk.id), 'a volume');
  const flip = (bytes: Uint8Array) => bytes.with(90_000, (bytes[90_000] as number) ^ 1);
  const reseal = () => concatBytes(...toStoredForm(sealAt(address, [flip(content)]), disk.id));
  disk.corrupt(address, kind === 'wrong' ? reseal : flip);
  await expect(readWholeBlock(volume, address)).rejects.toMatchObject(damaged);
  if (kind === 'mistaken') disk.corrupt(address, flip);
  const readStart = () => readBlockRange(volume, address, { from: 0, to: 10 }, { payloadBytes: content.byteLength });
  return { storage, volume, address, put, readStart };
}

test('the intact chunks of a damaged copy stay readable', async () => {
  expect(await (await withFinding()).readStart()).toEqual(content.subarray(0, 10));
});

test('nothing is read from a copy with valid checksums that has failed the check of its hash', async () => {
  const { storage, volume, address, readStart } = await withFinding('wrong');
  await expect(readStart()).rejects.toMatchObject(damaged);
  await expect(readBlockChunks(volume, address)).rejects.toMatchObject(damaged);
  expect(Buffer.compare(await readAll(await storage.store.get('models', 'first')), content)).toBe(0);
});

test.each(['a PUT of the same content', 'a move'])('%s writes a damaged copy again', async (writer) => {
  const { storage, volume, address, put } = await withFinding();
  await (writer === 'a move' ? repairBlock(storage.repair, address, { verify: false }) : put('second'));
  expect(await volume.stat(address)).not.toHaveProperty('isDamaged');
  await readWholeBlock(volume, address);
});

test('a damaged copy is no replica for a new reference, a comparison or the check for last copies', async () => {
  const { storage, volume, address } = await withFinding();
  expect(await storage.context.blocks.keep({ ...address, bytes: content.byteLength }, address)).toBeUndefined();
  const missing: unknown[] = [];
  const comparison = new Comparison(storage.repair, { includes: () => true, sources: [] });
  await comparison.run(async (found) => void missing.push(...found));
  expect(missing).toEqual([{ ...address, volumes: [volume.id] }]);
  const others = storage.registry.all().filter(({ entry }) => entry.id !== volume.id);
  expect(await isOnlyOn({ ...storage, layouts: storage.repair.layouts }, others, address, {})).toBe(true);
});

test('a copy counts again when repair finds it intact', async () => {
  const { storage, volume, address } = await withFinding('mistaken');
  expect(await volume.stat(address)).toHaveProperty('isDamaged');
  expect(await repairBlock(storage.repair, address, { verify: true })).toMatchObject({ written: [], unrepaired: [] });
  expect(await volume.stat(address)).not.toHaveProperty('isDamaged');
});
