import { expect, test } from 'vitest';
import { MiB } from '../../../base/units.ts';
import type { SegmentAccount } from '../segment/ledger.ts';
import { choosePacks } from './merger.ts';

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
