import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { VersionRecord } from '../../../../store/catalog/records/version.ts';
import { merge, type VersionChange, type VersionState } from './merge.ts';

const name = { key: 'key', stamp: 1, site: 1 };
const content = { isNull: true, isDeleteMarker: false, modifiedAtMs: 0, bytes: 0, etag: '', classId: 1, blocks: [] };
const nothing: VersionState = { isRemoved: false };

function recordOf(homeEpoch: number, changeCount: number): VersionRecord {
  return { ...name, ...content, metadata: {}, homeEpoch, changeCount };
}

const changes: fc.Arbitrary<VersionChange> = fc.oneof(
  { weight: 8, arbitrary: fc.tuple(fc.nat(2), fc.nat(3)).map((pair) => ({ version: recordOf(...pair) })) },
  { weight: 1, arbitrary: fc.constant({ removed: name }) },
);

test('the result depends neither on the order nor on the repetition of changes', async () => {
  const twoOrders = fc
    .array(changes, { minLength: 1, maxLength: 6 })
    .chain((all) => fc.tuple(fc.constant(all), fc.shuffledSubarray([...all, ...all], { minLength: 2 * all.length })));
  await fc.assert(
    fc.property(twoOrders, ([left, right]) => {
      expect(right.reduce(merge, nothing)).toEqual(left.reduce(merge, nothing));
    }),
  );
});

test('a later epoch wins over more changes, and a tombstone wins over everything', () => {
  const state = [recordOf(0, 5), recordOf(1, 0)].map((version) => ({ version })).reduce(merge, nothing);
  expect(state.record).toEqual(recordOf(1, 0));
  expect(merge(merge(state, { removed: name }), { version: recordOf(2, 0) })).toEqual({ isRemoved: true });
});
