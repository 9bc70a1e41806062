import { expect, test } from 'vitest';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { seededRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { Capacity } from '../capacity.ts';
import { blockOf, blocksOf } from '../file/trial.conformance.ts';
import { newIdentity } from '../identity.ts';
import { readWholeBlock } from '../read-block.ts';
import type { SegmentAccount } from '../segment/ledger.ts';
import { choosePacks } from './merger.ts';
import type { PackFiles } from './pack-files.ts';
import { type OpenPackedVolume, openPackedVolume } from './packed-volume.ts';

function packs(count: number, bytes: number, liveShare = 1): SegmentAccount[] {
  const liveBytes = bytes * liveShare;
  return Array.from({ length: count }, (_, at) => ({
    segment: at + 1,
    bytes,
    liveBytes,
    sidecarBytes: 0,
    sealed: true,
  }));
}

test.each([
  ['few small packs stay', packs(49, 5000), 0],
  ['many small packs are merged', packs(50, 5000), 50],
  ['large packs stay', packs(2000, 100 * MiB), 0],
  ['medium packs stay until there are many', packs(999, 8 * MiB), 0],
  ['a merged pack is not larger than 256 MiB', packs(1000, 8 * MiB), 32],
  ['packs without live data are removed at once', [...packs(1, 5000), ...packs(3, 5000, 0)], 3],
  ['a large pack with much garbage is replaced', [...packs(5, 100 * MiB), ...packs(1, 100 * MiB, 0.4)], 1],
])('%s', (_, all, chosen) => {
  expect(choosePacks(all, { isQuiet: true })).toHaveLength(chosen);
});

test('while clients use the volume, small packs are merged when there are many more', () => {
  expect(choosePacks(packs(499, 5000), { isQuiet: false })).toHaveLength(0);
  expect(choosePacks(packs(500, 5000), { isQuiet: false })).toHaveLength(500);
});

test('a merge has a limited number of frames, and its result is not merged again', () => {
  const withFrames = (count: number) => packs(1000, 5 * MiB).map((pack) => ({ ...pack, sidecarBytes: 64 * count }));
  expect(choosePacks(withFrames(2 ** 14), { isQuiet: true })).toHaveLength(8);
  expect(choosePacks(withFrames(2 ** 17), { isQuiet: true })).toHaveLength(0);
});

function inMemory(stored: Map<string, Buffer>, clock: Clock): OpenPackedVolume {
  const random = seededRandom(1);
  return {
    files: {
      list: async () => [],
      write: async (name, body) => void stored.set(name, Buffer.concat(await Array.fromAsync(body.open()))),
      read: async (name, { from, to }) => (stored.get(name) as Buffer).subarray(from, to),
      pathOf: (name) => name,
      remove: async (name) => void stored.delete(name),
    },
    identity: newIdentity({ storeId: newId(random), volumeId: newId(random), clock, random }),
    where: 'engine',
    owner: { lost: undefined },
    capacity: new Capacity({ where: 'engine', limitBytes: 100 * MiB, clock }),
    assertThere: async () => undefined,
    assertOwner: async () => undefined,
    release: async () => undefined,
    maxCalls: 10,
    clock,
  };
}

test('garbage counts as free, and a put waits for the merge that removes it', async () => {
  const volume = await openPackedVolume(inMemory(new Map(), systemClock));
  const blocks = blocksOf(10, 10_000);
  await Promise.all(blocks.map((block) => volume.put(block)));
  for (const { address } of blocks.slice(0, 3)) await deleteBlock(volume, address);
  volume.setCapacity((await volume.usage()).usedBytes);
  expect((await volume.usage()).freeBytes).toBeGreaterThan(30_000);
  expect(await volume.put(blockOf(10, 25_000))).toBe('stored');
  await expect(volume.put(blockOf(11, 25_000))).rejects.toMatchObject({ code: 'disk.full' });
  await volume.close();
});

test.each([
  { code: 'disk.io', reports: 0 },
  { code: 'block.damaged', reports: 1 },
])('a merge that fails with $code is retried, and reports no block twice', async ({ code, reports }) => {
  const time = new SimTime();
  const clock = time.clock();
  const stored = new Map<string, Buffer>();
  const damaged: string[] = [];
  let isBroken = true;
  const history = async () => {
    const read: PackFiles['read'] = async (name, { from, to }) => {
      const file = stored.get(name) as Buffer;
      // Only the index at the end of a pack stays readable.
      if (!isBroken || to >= file.byteLength) return file.subarray(from, to);
      if (code === 'disk.io') throw new CopysetError(code, 'no readable copy');
      return Buffer.alloc(to - from);
    };
    const deps = inMemory(stored, clock);
    const onDamage = ({ name }: BlockAddress) => damaged.push(name);
    const volume = await openPackedVolume({ ...deps, files: { ...deps.files, read }, onDamage });
    for (const block of blocksOf(50)) {
      const put = volume.put(block);
      time.standStillFor(put);
      await put;
    }
    await clock.sleep(660_000);
    isBroken = false;
    await clock.sleep(60_000);
    expect(volume.compactionFailure()).toMatchObject({ code });
    expect(damaged).toHaveLength(reports);
    await clock.sleep(600_000);
    expect([volume.compactionFailure(), stored.size]).toEqual([undefined, 1]);
  };
  await time.run(history(), 1_400_000, 'the merges');
});

test('a block that the engine could not read for a while can be read again without a restart', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const deps = inMemory(new Map(), clock);
  let isDown = true;
  const read: PackFiles['read'] = (name, range) =>
    isDown ? Promise.reject(new CopysetError('disk.io', 'no readable copy')) : deps.files.read(name, range);
  const history = async () => {
    const volume = await openPackedVolume({ ...deps, files: { ...deps.files, read } });
    const block = blockOf(1, 1000);
    const put = volume.put(block);
    time.standStillFor(put);
    await put;
    await expect(volume.read(block.address)).rejects.toMatchObject({ code: 'block.damaged' });
    isDown = false;
    expect(await volume.locate(block.address)).toBeUndefined();
    await clock.sleep(120_000);
    expect(await volume.locate(block.address)).toBeDefined();
    expect(new Uint8Array(await readWholeBlock(volume, block.address))).toEqual(block.payload[0]);
  };
  await time.run(history(), 200_000, 'the reads');
});
