import { expect, test } from 'vitest';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { newId } from '../../../base/ids.ts';
import { seededRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import { Capacity } from '../capacity.ts';
import { blocksOf } from '../file/trial.conformance.ts';
import { newIdentity } from '../identity.ts';
import type { SegmentAccount } from '../segment/ledger.ts';
import { choosePacks } from './merger.ts';
import { openPackedVolume } from './packed-volume.ts';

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

test.each([
  { code: 'disk.io', reports: 0 },
  { code: 'block.damaged', reports: 1 },
])('a merge that fails with $code is retried, and reports no block twice', async ({ code, reports }) => {
  const time = new SimTime();
  const clock = time.clock();
  const random = seededRandom(1);
  const stored = new Map<string, Buffer>();
  const damaged: string[] = [];
  let isBroken = true;
  const history = async () => {
    const volume = await openPackedVolume({
      files: {
        list: async () => [],
        write: async (name, body) => void stored.set(name, Buffer.concat(await Array.fromAsync(body.open()))),
        read: async (name, { from, to }) => {
          const file = stored.get(name) as Buffer;
          // Only the index at the end of a pack stays readable.
          if (!isBroken || to >= file.byteLength) return file.subarray(from, to);
          if (code === 'disk.io') throw new CopysetError(code, 'no readable copy');
          return Buffer.alloc(to - from);
        },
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
      onDamage: ({ name }) => damaged.push(name),
      maxCalls: 10,
      clock,
    });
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
