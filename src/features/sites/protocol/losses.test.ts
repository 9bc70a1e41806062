import { expect, test } from 'vitest';
import { GiB } from '../../../base/units.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import type { Tally } from '../../../store/catalog/kept.ts';
import { notableLoss, withDeletion, withNewObjects } from './losses.ts';

const empty: Tally = { bucketId: '00' as BucketId, versions: 0, bytes: 0, recordBytes: 0, losses: [] };
const minute = 60_000;

function deleted(tally: Tally, count: number, atMs: number, { key = 'a/b/c', bytes = 1 } = {}): Tally {
  let result = tally;
  for (let at = 0; at < count; at++) result = withDeletion(result, { key, bytes, sinceMs: atMs }, atMs);
  return result;
}

test('objects that are replaced as fast as they are deleted are no loss', () => {
  let tally = empty;
  for (let at = 0; at < 200; at++) tally = deleted(withNewObjects(tally, 50), 50, at * minute);
  expect(notableLoss(tally, 200 * minute)).toBeUndefined();
  expect(tally.losses.length).toBeLessThanOrEqual(61);
});

test('deletes count for an hour, or for as long as they are reported', () => {
  const tally = deleted(deleted(empty, 60, 0), 60, 30 * minute, { key: 'a/bc/d' });
  expect(notableLoss(tally, 59 * minute)).toMatchObject({ objects: 120, sinceMs: 0, prefix: 'a/' });
  expect(notableLoss(tally, 61 * minute)).toBeUndefined();
  expect(notableLoss({ ...tally, alarm: { atMs: 0, objectsBefore: 1 } }, 600 * minute)).toMatchObject({ objects: 120 });
});

test('a few large objects are a loss', () => {
  expect(notableLoss(deleted(empty, 2, 0, { bytes: 5 * GiB }), 0)).toMatchObject({ objects: 2 });
});

test('a loss covers its first deletes, even if other writes have cancelled them', () => {
  const tally = deleted(withNewObjects(deleted(empty, 3, 0), 5), 100, minute);
  expect(notableLoss(tally, minute)).toMatchObject({ objects: 100, sinceMs: 0 });
});
