import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { BucketRecord, UnseenWrite } from '../../../store/catalog/records/bucket.ts';
import { findUnseenWrite, withUnseenWrites } from './unseen-keys.ts';

const bucketWith = (unseenWrites: readonly UnseenWrite[]) => ({ unseenWrites }) as BucketRecord;

test('the list stays short, and covers the keys of the last addition with its id', async () => {
  const key = fc.string({ unit: fc.constantFrom('a', 'b', '/', '😀', '😁'), minLength: 1, maxLength: 8 });
  const additions = fc.array(fc.array(key, { maxLength: 60, size: 'max' }), { maxLength: 4 });
  await fc.assert(
    fc.property(additions, (batches) => {
      let list: UnseenWrite[] = [];
      for (const [at, keys] of batches.entries()) {
        list = withUnseenWrites(list, { id: String(at), site: 'east', keys });
        for (const key of keys) expect(findUnseenWrite(bucketWith(list), { key })?.id).toBe(String(at));
      }
      expect(list.length).toBeLessThanOrEqual(32);
      expect(list.every((write) => write.key.isWellFormed())).toBe(true);
      for (const key of batches.flat()) expect(findUnseenWrite(bucketWith(list), { key })).toBeDefined();
    }),
  );
});

test("many writes of one tenant do not cover another tenant's keys", () => {
  const keys = ['quiet/lock', ...Array.from({ length: 1_000 }, (_, at) => `busy/${at}`)];
  const bucket = bucketWith(withUnseenWrites([], { id: '1', site: 'east', keys }));
  expect(findUnseenWrite(bucket, { key: 'quiet/lock2' })).toBeUndefined();
  expect(findUnseenWrite(bucket, { key: 'other/', isPrefix: true })).toBeUndefined();
  expect(findUnseenWrite(bucket, { key: 'quiet/', isPrefix: true })).toBeDefined();
});

test('long keys that differ only at their ends are cheap to add', () => {
  const keys = Array.from({ length: 10_000 }, (_, at) => 'x'.repeat(1_000) + String.fromCharCode(65 + (at % 32)) + at);
  const before = process.threadCpuUsage();
  expect(withUnseenWrites([], { id: '1', site: 'east', keys })).toHaveLength(32);
  expect(process.threadCpuUsage(before).user / 1_000).toBeLessThan(1_000);
});
